// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshLink
internal import MeshReplication
package import MeshTrust

/// How far another node is, from what both proved to each other.
package struct Exchange: Sendable, Equatable {
    /// Its certificate.
    package internal(set) var certificate: Certificate
    /// When both were last proven to hold the same.
    package private(set) var inStep: Instant?
    /// Records that it lacked at the last comparison and that were not sent since; nil before the
    /// first.
    package private(set) var lacked: UInt64?
    /// Records for it that became known here since it was last linked; as of when it was asked for.
    package private(set) var since: UInt64 = 0
    /// What was known here when its last link ended; nil while it is linked.
    private var mark: ScopeTotals.Mark?
    /// Records of earlier absences, of which no comparison has told yet.
    private var before: UInt64 = 0
    private var endedAt: Instant?
    /// Whether a turn of the current round has replaced the count of earlier rounds.
    private var isRoundCounted: Bool = false
    /// Whether later turns of the round may add to the count.
    var isPartial: Bool = false
    /// Its program's version.
    package internal(set) var version: String

    init(_ peer: LinkMachine.Peer) {
        certificate = peer.certificate
        version = peer.version
    }

    /// Both were proven to hold the same.
    mutating func agreed(now: Instant) {
        inStep = now
        lacked = 0
        isPartial = false
        before = 0
    }

    mutating func beginRound() { isRoundCounted = false }

    /// Adds what one turn has found missing. The turns of a round compare different logs.
    mutating func compared(_ outcome: SyncSession.Outcome, as role: SyncSession.Role) {
        let isLast: Bool = !outcome.asksForFrontiers
        guard outcome.theyLack > 0 || isLast else { return }
        // A window omits scopes, and a responder does not mention the logs that it has paused.
        let isKnown: Bool =
            outcome.theyLack > 0 || role == .responder || (lacked == 0 && before == 0)
        if !isRoundCounted { lacked = isKnown && outcome.windows == 1 ? 0 : nil }
        isRoundCounted = true
        isPartial = !isLast
        before = 0
        missed(outcome.theyLack)
    }

    /// Some of what it lacked was sent.
    mutating func sent(_ count: UInt64) { lacked = lacked.map { $0 - min($0, count) } }

    /// Something that is new could not be sent: the next comparison brings it.
    mutating func missed(_ count: UInt64) {
        guard let known = lacked else { return }
        let (sum, overflow) = known.addingReportingOverflow(count)
        lacked = overflow ? .max : sum
    }

    /// It is linked again: it is sent what becomes known from here on.
    mutating func began(at totals: ScopeTotals) {
        before = counted(by: totals).since
        mark = nil
    }

    /// Its last link has ended: what becomes known from here on it lacks.
    mutating func ended(at totals: ScopeTotals, unconfirmed: UInt64, now: Instant) {
        mark = totals.mark(for: certificate)
        endedAt = now
        missed(unconfirmed)
    }

    func hasEnded(before time: Instant?) -> Bool {
        guard let endedAt, let time else { return false }
        return endedAt < time
    }

    /// The same with `since` as of now.
    func counted(by totals: ScopeTotals) -> Exchange {
        var exchange = self
        let count = mark.map { totals.count(since: $0, for: certificate) } ?? 0
        let (sum, overflow) = before.addingReportingOverflow(count)
        exchange.since = overflow ? .max : sum
        return exchange
    }

    /// Records that it lacks, as far as can be known here; nil without a complete count.
    package var behind: UInt64? {
        if isPartial { return nil }
        return lacked.map { lacked in
            let (sum, overflow) = lacked.addingReportingOverflow(since)
            return overflow ? .max : sum
        }
    }
}

/// How many records of each scope became known here since the start.
///
/// They are counted once, and not for each node that is away: what a commit costs must not grow
/// with the number of servers that are known.
struct ScopeTotals: Equatable {
    /// Most scopes that are counted.
    static let scopesMax = 16_384

    /// What was counted at one moment, of what one server may hold.
    struct Mark: Equatable {
        fileprivate let totals: [Scope: UInt64]
        /// How many scopes were known: those that came later are in no mark.
        fileprivate let scopes: Int
    }

    private var totals: [Scope: UInt64] = [:]
    /// The scopes in the order in which they came.
    private var scopes: [Scope] = []

    /// - Returns: false where there are too many scopes.
    mutating func add(_ count: UInt64, to scope: Scope) -> Bool {
        if totals[scope] == nil {
            guard scopes.count < Self.scopesMax else { return false }
            scopes.append(scope)
        }
        let (sum, overflow) = totals[scope, default: 0].addingReportingOverflow(count)
        totals[scope] = overflow ? .max : sum
        return true
    }

    func mark(for certificate: Certificate) -> Mark {
        Mark(
            totals: totals.filter { certificate.allows(.read, $0.key) }, scopes: scopes.count)
    }

    /// Records that a server may hold, beyond those of a mark.
    func count(since mark: Mark, for certificate: Certificate) -> UInt64 {
        var count: UInt64 = 0
        func add(_ more: UInt64) {
            let (sum, overflow) = count.addingReportingOverflow(more)
            count = overflow ? .max : sum
        }
        for (scope, known) in mark.totals { add((totals[scope] ?? known) - known) }
        for scope in scopes.dropFirst(mark.scopes) where certificate.allows(.read, scope) {
            add(totals[scope] ?? 0)
        }
        return count
    }
}

/// One linked peer as operators see it.
package struct PeerStatus: Sendable {
    /// Its certificate.
    package let certificate: Certificate
    /// Its program's version.
    package let version: String
    /// The wire version negotiated for this link.
    package let wireVersion: UInt8
    /// The other end of the link.
    package let origin: LinkOrigin
    /// Since when it is linked.
    package let since: Instant
    /// The lowest of the last three round trips.
    package let roundTrip: Duration?
    /// How far the peer's clock was before this host's; nil if it has not told.
    package let clockOffset: Duration?
    /// What comparisons showed, on this link and earlier ones.
    package let exchange: Exchange
    /// How fast it stores the current backlog.
    package let transferRate: TransferRate
    /// User records that were sent since it was last heard.
    package let recordsUnanswered: UInt64
    /// Records that are on their way to it.
    package let recordsInFlight: UInt64
    /// Whether a comparison or a stream is going on.
    package let isSyncing: Bool
}

extension PeerStatus {
    init(_ link: Link, liveness: Liveness?, replicator: Replicator) {
        self.init(
            certificate: link.certificate, version: link.peer.version,
            wireVersion: link.peer.wireVersion, origin: link.origin, since: link.since,
            roundTrip: liveness?.roundTrip, clockOffset: liveness?.clockOffset,
            exchange: replicator.progress[link.node] ?? Exchange(link.peer),
            transferRate: replicator.sender.transferRate(link.id),
            recordsUnanswered: liveness?.recordsUnanswered ?? 0,
            recordsInFlight: replicator.sender.recordsInFlight(link.id),
            isSyncing: replicator.isSyncing(link.id))
    }
}
