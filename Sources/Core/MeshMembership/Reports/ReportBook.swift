// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// When a server speaks of itself, and how long its words count.
package enum ReportTuning {
    /// How often a server looks how much it knows.
    package static let lookInterval = Duration.seconds(5)
    /// How often it speaks while records come.
    package static let busyInterval = Duration.seconds(10)
    /// How often it speaks where nothing happens.
    package static let quietInterval = Duration.seconds(30)
    /// How many times more seldom a server of a large site does both: each hears all the others.
    package static let wideFactor = 2
    /// The least time between two reports of a server that are listened to.
    package static let pause = Duration.seconds(1)
    /// How often what was heard is kept for the next start.
    package static let keepInterval = Duration.seconds(600)
    /// How soon a report is stored when its counts or troubles have changed.
    package static let keepChangedInterval = Duration.seconds(60)
    /// How old words may be and still say how a server is: two may get lost.
    package static let freshness = Duration.seconds(90)
    /// `busyInterval`, `quietInterval` and `freshness` across a metered link.
    package static let meteredBusyInterval = Duration.seconds(60)
    package static let meteredQuietInterval = Duration.seconds(900)
    package static let meteredFreshness = Duration.seconds(2000)
    /// How long before its expiry a TLS certificate is reported.
    package static let certificateWarning = Duration.seconds(30 * 86_400)
}

/// What servers say of themselves: the newest report of each, when it was said, and what its server
/// lacked then.
package struct ReportBook: Sendable {
    /// A report that was heard.
    package struct Entry: Sendable {
        /// What was said.
        package let report: ServerReport
        /// When it was said, as far as those who passed it on told.
        package let said: Instant
        /// How many records were known here, five seconds or longer before it came, that its server
        /// did not know; nil where that was not known.
        package let lacked: UInt64?
        /// Whether it crossed a metered link on its way here.
        package var isMetered = false

        /// Whether it still says how its server is.
        package func isFresh(now: Instant) -> Bool {
            now.since(said) <= (isMetered ? ReportTuning.meteredFreshness : ReportTuning.freshness)
        }
    }

    /// How much was known here at one moment.
    private struct Look {
        /// By audience, since a server has few of the scopes that a central one knows.
        let known: [Audience: [Scope: UInt64]]
        let at: Instant

        init(_ known: [Scope: UInt64], at now: Instant) {
            at = now
            self.known = known.reduce(into: [:]) {
                $0[$1.key.audience, default: [:]][$1.key] = $1.value
            }
        }

        /// How many of these records a server of a site does not know, by its own words.
        func lack(of content: ServerReport.Content, in site: String) -> UInt64 {
            var audiences: Set<Audience> = Set(content.known.keys.map(\.audience))
            // Who is of a group is not known by its site.
            if content.isWhole { audiences.formUnion([.all, .site(site)]) }
            var lack: UInt64 = 0
            for (scope, count) in audiences.flatMap({ known[$0] ?? [:] }) where !scope.isOfMesh {
                guard let theirs = content.known[scope] ?? (content.isWhole ? 0 : nil) else {
                    continue
                }
                let (sum, overflow) = lack.addingReportingOverflow(count - min(count, theirs))
                lack = overflow ? .max : sum
            }
            return lack
        }
    }

    private var entries: [NodeID: Entry] = [:]
    /// Reports that are to be kept for the next start, and when that is done at the latest.
    private var unkept: Set<NodeID> = []
    private var isKeepingDue = false
    private var nextKeeping: Instant
    private var newest: Look?
    private var earlier: Look?
    private var nextLook: Instant
    /// What this server said last, and when.
    package private(set) var own: (report: ServerReport, at: Instant)?
    /// Which report of this server is the next, of its process and of those before it.
    private var version = Presence.Version(incarnation: 0, counter: 0)

    /// Knows nothing; looks for the first time at once.
    package init(now: Instant) {
        nextLook = now
        nextKeeping = now.advanced(by: ReportTuning.keepInterval)
    }

    /// The newest report of each server.
    package var all: [NodeID: Entry] { entries }

    // MARK: Speaking

    /// Whether it is time to look how much is known here; the answer comes by `look`.
    package mutating func isLookDue(now: Instant) -> Bool {
        guard nextLook <= now else { return false }
        nextLook = now.advanced(by: ReportTuning.lookInterval)
        return true
    }

    /// So much is known here.
    package mutating func look(_ known: [Scope: UInt64], now: Instant) {
        if let newest { earlier = newest }
        newest = Look(known, at: now)
    }

    /// What this server should say now; nil where that would tell nobody anything new.
    package mutating func speak(
        _ content: ServerReport.Content, as identity: Membership.Identity, incarnation: UInt64,
        isLargeSite: Bool, now: Instant
    ) -> ServerReport? {
        if let own {
            let said = own.report.content
            let age = now.since(own.at) / (isLargeSite ? ReportTuning.wideFactor : 1)
            let isDue =
                said.differsUrgently(from: content) || age >= ReportTuning.quietInterval
                || (age >= ReportTuning.busyInterval && !said.hasSameCounts(as: content))
            // Peers drop a report that follows within `pause`, and transit shortens the gap.
            guard isDue, now.since(own.at) >= ReportTuning.pause * 2 else { return nil }
        }
        version = max(version, Presence.Version(incarnation: incarnation, counter: 0)).next
        let report = ServerReport(
            key: identity.key, mesh: identity.mesh, version: version, content)
        own = (report, now)
        return report
    }

    /// Others have heard later words of this server than it knows of: it goes on after those.
    package mutating func goOn(after report: ServerReport) {
        version = max(version, report.version)
    }

    // MARK: Hearing

    /// What a report is to whoever hears it.
    package enum News: Equatable, Sendable {
        /// Its server has said nothing later.
        case new
        /// It was heard before.
        case known
        /// Its server is known to have said this since.
        case old(ServerReport)
        /// Its server speaks more often than anybody should.
        case hasty
    }

    /// Compares a report with what its server is known to have said.
    ///
    /// - Parameter age: how long ago it was said.
    package func news(_ report: ServerReport, age: Duration, now: Instant) -> News {
        guard let entry = entries[report.node] else { return .new }
        if entry.report.version == report.version { return .known }
        if entry.report.version > report.version { return .old(entry.report) }
        let gap = now.advanced(by: .zero - age).since(entry.said)
        return gap < ReportTuning.pause ? .hasty : .new
    }

    /// A server's own words came, and are new.
    ///
    /// - Parameters:
    ///   - site: the server's.
    ///   - age: how long ago it spoke.
    package mutating func hear(
        _ report: ServerReport, ofSite site: String, age: Duration, isMetered: Bool = false,
        now: Instant
    ) {
        if let before = entries[report.node]?.report.content,
            !before.hasSameCounts(as: report.content) || !before.hasSameHealth(as: report.content)
        {
            nextKeeping = min(nextKeeping, now.advanced(by: ReportTuning.keepChangedInterval))
        }
        entries[report.node] = Entry(
            report: report, said: now.advanced(by: .zero - age),
            lacked: settled(now)?.lack(of: report.content, in: site), isMetered: isMetered)
        unkept.insert(report.node)
    }

    /// Restores the long freshness of a recalled report, which is not stored with it.
    package mutating func markMetered(_ node: NodeID) { entries[node]?.isMetered = true }

    /// What a server said before this process began.
    package mutating func recall(_ report: ServerReport, age: Duration, now: Instant) {
        guard entries[report.node] == nil else { return }
        entries[report.node] = Entry(
            report: report, said: now.advanced(by: .zero - age), lacked: nil)
    }

    /// A server is gone: what it said last is all that there will be for a while.
    package mutating func lost(_ node: NodeID) { if unkept.contains(node) { isKeepingDue = true } }

    /// What is to be kept for the next start now, by node: all that is new, where a server is gone
    /// or much time went by.
    package mutating func takeUnkept(now: Instant, isStopping: Bool = false) -> [Entry] {
        guard isStopping || isKeepingDue || nextKeeping <= now else { return [] }
        (isKeepingDue, nextKeeping) = (false, now.advanced(by: ReportTuning.keepInterval))
        defer { unkept = [] }
        return unkept.sorted().compactMap { entries[$0] }
    }

    /// A server is of the mesh no more.
    package mutating func forget(_ node: NodeID) { entries[node] = nil }

    /// How many records are known here that a server did not know when it last spoke: what it lacks
    /// as long as nobody reaches it. Nil where it never spoke.
    package func lack(of node: NodeID, inSite site: String) -> UInt64? {
        guard let entry = entries[node], let newest else { return nil }
        return newest.lack(of: entry.report.content, in: site)
    }

    /// What was known here long enough ago that whoever speaks now should know it too; just after
    /// the start, what was known then.
    private func settled(_ now: Instant) -> Look? {
        let looks = [newest, earlier].compactMap(\.self)
        return looks.first { now.since($0.at) >= ReportTuning.lookInterval } ?? looks.last
    }
}
