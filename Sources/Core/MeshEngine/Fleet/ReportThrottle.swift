// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshMembership

/// Thins out the server reports that cross a metered link. A change of health always passes.
struct ReportThrottle {
    private var sent: BoundedCache<NodeID, (content: ServerReport.Content, at: Instant)> =
        BoundedCache(capacity: 4096)

    /// - Parameter isToSite: whether the peer is not central, and so ignores the reported issues.
    mutating func admits(_ report: ServerReport, isToSite: Bool = false, now: Instant) -> Bool {
        if isToSite { sent[report.node]?.content.issues = report.content.issues }
        if let last = sent[report.node], !last.content.differsUrgently(from: report.content) {
            let isQuiet = last.content.hasSameCounts(as: report.content)
            let interval =
                isQuiet ? ReportTuning.meteredQuietInterval : ReportTuning.meteredBusyInterval
            guard now.since(last.at) >= interval else { return false }
        }
        sent[report.node] = (report.content, now)
        return true
    }
}
