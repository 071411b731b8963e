// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshMembership

/// Limits how often each server's health report is sent over a link whose traffic costs money. A
/// change of health passes at once, and a report with unchanged counts waits longest.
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
