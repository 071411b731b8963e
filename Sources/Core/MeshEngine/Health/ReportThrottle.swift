// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshMembership

/// Limits how often each server's health report is sent over one link between sites. A change of
/// health passes at once, and a report with unchanged counts waits longest.
struct ReportThrottle {
    enum Decision {
        case send
        /// The report shares a packet with the link's next message, which is at the latest a ping.
        case hold
        case skip
    }

    /// On an idle link, an unchanged report is held if it was issued this long after the last one
    /// that passed, and skipped if sooner. Its successor, or the next ping, still arrives within
    /// `ReportTuning.freshness`.
    private static let idleHoldGaps: Range<Duration> = Duration.seconds(40)..<Duration.seconds(66)

    private var passed: BoundedCache<NodeID, (content: ServerReport.Content, at: Instant)> =
        BoundedCache(capacity: 4096)

    /// - Parameter isToSite: whether the peer is not central, and so ignores the reported issues.
    mutating func decide(
        _ report: ServerReport, issuedAt: Instant, pace: LinkPace, isToSite: Bool
    ) -> Decision {
        if isToSite { passed[report.node]?.content.issues = report.content.issues }
        var decision: Decision = .send
        if let last = passed[report.node], !last.content.differsUrgently(from: report.content) {
            let isQuiet: Bool =
                last.content.hasSameCounts(as: report.content)
                && last.content.certificateExpiry == report.content.certificateExpiry
            decision = Self.decide(gap: issuedAt.since(last.at), isQuiet: isQuiet, pace: pace)
        }
        if decision != .skip { passed[report.node] = (report.content, issuedAt) }
        return decision
    }

    private static func decide(gap: Duration, isQuiet: Bool, pace: LinkPace) -> Decision {
        switch pace {
        case .idle where isQuiet && gap < idleHoldGaps.upperBound:
            return idleHoldGaps.contains(gap) ? .hold : .skip
        case .active, .idle: return .send
        case .metered:
            let interval: Duration =
                isQuiet ? ReportTuning.meteredQuietInterval : ReportTuning.meteredBusyInterval
            return gap < interval ? .skip : .send
        }
    }
}
