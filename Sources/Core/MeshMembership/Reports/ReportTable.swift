// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// How often a server publishes health reports, and how long they stay valid.
package enum ReportTuning {
    /// How often a server samples its own record counts.
    package static let sampleInterval = Duration.seconds(5)
    /// The interval between reports while the counts change.
    package static let busyInterval = Duration.seconds(10)
    /// The interval between reports while nothing changes.
    package static let quietInterval = Duration.seconds(30)
    /// Multiplies both intervals in a large site, because every server receives every report.
    package static let largeSiteFactor = 2
    /// A report that follows the same process's previous one sooner than this is dropped.
    package static let intervalMin = Duration.seconds(1)
    /// How often received reports are saved for the next start.
    package static let saveInterval = Duration.seconds(600)
    /// How soon a report is saved when its counts or health issues have changed.
    package static let saveChangedInterval = Duration.seconds(60)
    /// The age up to which a report is current. An idle link uses up most of it.
    package static let freshness = Duration.seconds(90)
    /// `busyInterval`, `quietInterval` and `freshness` across a metered link.
    package static let meteredBusyInterval = Duration.seconds(60)
    package static let meteredQuietInterval = Duration.seconds(900)
    package static let meteredFreshness = Duration.seconds(2000)
    /// How long before its expiry a TLS certificate is reported.
    package static let certificateWarning = Duration.seconds(30 * 86_400)
}

/// Stores the newest health report of each server, and decides when this server publishes its own.
///
/// It also estimates each server's replication lag, by comparing the record counts in its report
/// with periodic samples of the local counts.
package struct ReportTable: Sendable {
    package struct Entry: Sendable {
        package let report: ServerReport
        /// When it was issued, according to the age that its relays supplied.
        package let issuedAt: Instant
        /// How many of this node's records the reporting server lacked; nil if unknown. Records
        /// from the last five seconds before the report arrived are not counted.
        package let lag: UInt64?
        /// Whether it crossed a metered link on its way here.
        package var isMetered = false

        package func isFresh(now: Instant) -> Bool {
            now.since(issuedAt)
                <= (isMetered ? ReportTuning.meteredFreshness : ReportTuning.freshness)
        }
    }

    private struct Sample {
        /// Grouped by audience, because an edge server has few of a central server's scopes.
        let counts: [Audience: [Scope: UInt64]]
        let at: Instant

        init(_ counts: [Scope: UInt64], at now: Instant) {
            at = now
            self.counts = counts.reduce(into: [:]) {
                $0[$1.key.audience, default: [:]][$1.key] = $1.value
            }
        }

        /// How many of these records a server lacks, according to its report. If the report says
        /// nothing of some scopes, the result is a lower bound, and nil instead of zero.
        func lag(of content: ServerReport.Content, in site: String) -> UInt64? {
            let reported: [Scope: UInt64] = content.recordCounts
            let listedTotals: [Scope: UInt64] = reported.audienceTotals
            let isTruncated: Bool = content.isTruncated
            // The server's groups are unknown, so a group counts only if the report mentions it.
            let mentioned: [Audience] = reported.keys.map { $0.totalledAudience ?? $0.audience }
            var lag: UInt64 = 0
            var isUnknown: Bool = false
            for audience in Set(mentioned + [.all, .site(site)]) {
                var omitted: UInt64 = 0
                for (scope, count) in counts[audience] ?? [:] where !scope.isBuiltIn {
                    if let theirs = reported[scope] {
                        lag = lag.saturatingAdd(count - min(count, theirs))
                    } else {
                        omitted = omitted.saturatingAdd(count)
                    }
                }
                if let total = reported[.total(of: audience)] {
                    let theirs: UInt64 = total - min(total, listedTotals[.total(of: audience)] ?? 0)
                    lag = lag.saturatingAdd(omitted - min(omitted, theirs))
                } else if content.isComplete {
                    lag = lag.saturatingAdd(omitted)
                } else if isTruncated, omitted > 0 {
                    isUnknown = true
                }
            }
            return isUnknown && lag == 0 ? nil : lag
        }
    }

    private var entries: [NodeID: Entry] = [:]
    private var unsaved: Set<NodeID> = []
    private var isSaveDue = false
    private var nextSave: Instant
    private var newest: Sample?
    private var earlier: Sample?
    private var nextSample: Instant
    package private(set) var own: (report: ServerReport, at: Instant)?
    /// The highest version that this server is known to have used, in any of its processes.
    private var version = Presence.Version(incarnation: 0, counter: 0)

    package init(now: Instant) {
        nextSample = now
        nextSave = now.advanced(by: ReportTuning.saveInterval)
    }

    package var all: [NodeID: Entry] { entries }

    // MARK: This server's reports

    /// Returns true once per `sampleInterval`. The caller must then call `recordSample`.
    package mutating func isSampleDue(now: Instant) -> Bool {
        guard nextSample <= now else { return false }
        nextSample = now.advanced(by: ReportTuning.sampleInterval)
        return true
    }

    package mutating func recordSample(_ counts: [Scope: UInt64], now: Instant) {
        earlier = newest
        newest = Sample(counts, at: now)
    }

    package mutating func issueIfDue(
        _ content: ServerReport.Content, as identity: Membership.Identity, incarnation: UInt64,
        isLargeSite: Bool, now: Instant
    ) -> ServerReport? {
        if let own {
            let previous = own.report.content
            let age = now.since(own.at) / (isLargeSite ? ReportTuning.largeSiteFactor : 1)
            let isDue =
                previous.differsUrgently(from: content) || age >= ReportTuning.quietInterval
                || (age >= ReportTuning.busyInterval && !previous.hasSameCounts(as: content))
            // Peers drop a report that follows within `intervalMin`, and transit shortens the gap.
            guard isDue, now.since(own.at) >= ReportTuning.intervalMin * 2 else { return nil }
        }
        version = max(version, Presence.Version(incarnation: incarnation, counter: 0)).next
        let report = ServerReport(key: identity.key, mesh: identity.mesh, version: version, content)
        own = (report, now)
        return report
    }

    /// Continues numbering after `report`, an earlier report of this server that a peer sent back.
    package mutating func resume(after report: ServerReport) {
        version = max(version, report.version)
    }

    // MARK: Other servers' reports

    /// How a received report relates to the stored report of the same server.
    package enum Classification: Equatable, Sendable {
        case new
        case duplicate
        /// The stored report, given here, is newer.
        case stale(ServerReport)
        /// It is newer, but the same process issued the stored one within `intervalMin`.
        case tooFrequent
    }

    /// - Parameter age: how long ago the report was issued.
    package func classify(_ report: ServerReport, age: Duration, now: Instant) -> Classification {
        guard let entry = entries[report.node] else { return .new }
        if entry.report.version == report.version { return .duplicate }
        if entry.report.version > report.version { return .stale(entry.report) }
        // A new process cannot know when its predecessor reported, and would not repeat the report.
        if report.version.incarnation > entry.report.version.incarnation { return .new }
        let gap = now.advanced(by: .zero - age).since(entry.issuedAt)
        return gap < ReportTuning.intervalMin ? .tooFrequent : .new
    }

    /// Stores an authentic report that `classify` found to be new.
    ///
    /// - Parameters:
    ///   - site: the site of the report's server.
    ///   - age: how long ago the report was issued.
    package mutating func insert(
        _ report: ServerReport, ofSite site: String, age: Duration, isMetered: Bool = false,
        now: Instant
    ) {
        if let before = entries[report.node]?.report.content,
            !before.hasSameCounts(as: report.content) || !before.hasSameHealth(as: report.content)
        {
            nextSave = min(nextSave, now.advanced(by: ReportTuning.saveChangedInterval))
        }
        entries[report.node] = Entry(
            report: report, issuedAt: now.advanced(by: .zero - age),
            lag: baseline(now)?.lag(of: report.content, in: site), isMetered: isMetered)
        unsaved.insert(report.node)
    }

    /// Marks a restored report as metered, because that flag is not saved with it.
    package mutating func markMetered(_ node: NodeID) { entries[node]?.isMetered = true }

    package mutating func restore(_ report: ServerReport, age: Duration, now: Instant) {
        guard entries[report.node] == nil else { return }
        entries[report.node] = Entry(
            report: report, issuedAt: now.advanced(by: .zero - age), lag: nil)
    }

    /// Has an unreachable server's last report saved promptly, as no newer one is due soon.
    package mutating func markUnreachable(_ node: NodeID) {
        if unsaved.contains(node) { isSaveDue = true }
    }

    /// Returns the unsaved reports, sorted by node, if it is time to save them.
    package mutating func takeUnsaved(now: Instant, isStopping: Bool = false) -> [Entry] {
        guard isStopping || isSaveDue || nextSave <= now else { return [] }
        (isSaveDue, nextSave) = (false, now.advanced(by: ReportTuning.saveInterval))
        return exchange(&unsaved, with: []).sorted().compactMap { entries[$0] }
    }

    package mutating func forget(_ node: NodeID) { entries[node] = nil }

    /// How many of the current local records a server lacked in its last report, which is its lag
    /// while it is unreachable. Nil if the report or the sample is missing, or the report omits
    /// too much to tell.
    package func lag(of node: NodeID, inSite site: String) -> UInt64? {
        guard let entry = entries[node], let newest else { return nil }
        return newest.lag(of: entry.report.content, in: site)
    }

    /// Whether the records that a report calls unsent may all have arrived since it was issued.
    /// The counts do not prove that, because other servers' writes raise them too.
    ///
    /// - Parameter delivered: the current record counts, all of which the centre is known to have.
    package func isUnsentInDoubt(
        in content: ServerReport.Content, delivered: [Scope: UInt64]
    ) -> Bool {
        guard let unsent = content.unsent, unsent.count > 0 else { return false }
        let compared = content.recordCounts.filter {
            !$0.key.isBuiltIn || $0.key.totalledAudience != nil
        }
        let hasTotals: Bool = compared.keys.contains(where: \.isBuiltIn)
        guard !compared.isEmpty, content.isComplete || hasTotals else { return false }
        return compared.allSatisfy { scope, theirs in
            var ours: UInt64 = delivered[scope] ?? 0
            if let audience = scope.totalledAudience {
                for part in (newest?.counts[audience] ?? [:]).keys where !part.isBuiltIn {
                    ours = ours.saturatingAdd(delivered[part] ?? 0)
                }
            }
            return ours >= theirs
        }
    }

    /// The newest sample that is old enough for its records to have reached the other servers. Just
    /// after startup, it is the oldest sample.
    private func baseline(_ now: Instant) -> Sample? {
        let samples = [newest, earlier].compactMap(\.self)
        return samples.first { now.since($0.at) >= ReportTuning.sampleInterval } ?? samples.last
    }
}
