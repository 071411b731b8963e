// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshLink
internal import MeshReplication
package import MeshTrust

/// How many records a peer lacks, as found by anti-entropy and updated between rounds. A *round* is
/// one comparison of two servers' logs, and consists of several messages.
package struct PeerSyncState: Sendable, Equatable {
    package internal(set) var certificate: Certificate
    package private(set) var lastInSync: Instant?
    /// The records that the last round found missing and that have not been sent since; nil if
    /// there is no count yet.
    package private(set) var missing: UInt64?
    /// The records that the peer has missed while disconnected. `updatingBacklog` computes it.
    package private(set) var offlineBacklog: UInt64 = 0
    /// This server's record totals when the peer's last link ended; nil while the peer is linked.
    private var totalsAtDisconnect: ScopeTotals.Snapshot?
    /// The backlog from earlier disconnections, until a round includes it in `missing`.
    private var earlierBacklog: UInt64 = 0
    private var disconnectedAt: Instant?
    /// Each round counts from scratch. This is true once the current round has reset `missing`.
    private var hasResetForRound: Bool = false
    /// Whether later messages of the round may add to the count.
    var isPartial: Bool = false
    package internal(set) var version: String

    init(_ peer: LinkMachine.Peer) {
        certificate = peer.certificate
        version = peer.version
    }

    mutating func provenInSync(now: Instant) {
        lastInSync = now
        missing = 0
        isPartial = false
        earlierBacklog = 0
    }

    mutating func beginRound() { hasResetForRound = false }

    /// Adds what one message has found missing. The messages of a round compare different logs.
    mutating func compared(_ outcome: SyncSession.Outcome, as role: SyncSession.Role) {
        let isLast: Bool = !outcome.asksForFrontiers
        guard outcome.theyLack > 0 || isLast else { return }
        // A peer's replies omit the logs that the peer cannot store at present. If we began the
        // round, finding nothing missing therefore proves little. We accept that result only if the
        // peer was already up to date. A round that compares only some scopes gives no count.
        let isCountReliable: Bool =
            outcome.theyLack > 0 || role == .responder || (missing == 0 && earlierBacklog == 0)
        let coversAllScopes: Bool = outcome.subsetCount == 1
        if !hasResetForRound { missing = isCountReliable && coversAllScopes ? 0 : nil }
        hasResetForRound = true
        isPartial = !isLast
        earlierBacklog = 0
        addMissing(outcome.theyLack)
    }

    mutating func subtractSent(_ count: UInt64) { missing = missing.map { $0 - min($0, count) } }

    /// Adds records that the peer has not received. A later round delivers them.
    mutating func addMissing(_ count: UInt64) { missing = missing?.saturatingAdd(count) }

    mutating func linkUp(at totals: ScopeTotals) {
        earlierBacklog = updatingBacklog(from: totals).offlineBacklog
        totalsAtDisconnect = nil
    }

    mutating func linkDown(at totals: ScopeTotals, unconfirmed: UInt64, now: Instant) {
        totalsAtDisconnect = totals.snapshot(for: certificate)
        disconnectedAt = now
        addMissing(unconfirmed)
    }

    func wasInSync(after time: Instant?) -> Bool {
        guard let lastInSync, let time else { return false }
        return lastInSync > time
    }

    func wasDisconnected(before time: Instant?) -> Bool {
        guard let disconnectedAt, let time else { return false }
        return disconnectedAt < time
    }

    func updatingBacklog(from totals: ScopeTotals) -> PeerSyncState {
        var updated = self
        let count = totalsAtDisconnect.map { totals.count(since: $0, for: certificate) } ?? 0
        updated.offlineBacklog = earlierBacklog.saturatingAdd(count)
        return updated
    }

    /// The total number of records that the peer lacks; nil without a complete count.
    package var behind: UInt64? { isPartial ? nil : missing?.saturatingAdd(offlineBacklog) }
}

/// The number of records that this server has written or received since its start, by scope.
///
/// A disconnected peer's lag is the difference from a snapshot. A counter for each peer would make
/// the cost of a commit grow with the number of servers.
struct ScopeTotals {
    static let scopesMax: Int = 65_536

    /// The totals at one moment, for the scopes that one peer may read.
    struct Snapshot: Equatable {
        fileprivate let totals: [Scope: UInt64]
        /// The number of all scopes at that moment. Later scopes are counted from zero.
        fileprivate let scopeCount: Int
    }

    /// `number` counts the scopes whose first record came earlier.
    private var totals: [Scope: (records: UInt64, number: Int)] = [:]
    private var directory: ScopeDirectory = ScopeDirectory()

    /// - Returns: false if there are too many scopes.
    mutating func add(_ count: UInt64, to scope: Scope) -> Bool {
        let old = totals[scope] ?? (records: 0, number: totals.count)
        guard old.number < Self.scopesMax else { return false }
        if old.number == totals.count { directory.add(scope) }
        totals[scope] = (old.records.saturatingAdd(count), old.number)
        return true
    }

    func snapshot(for certificate: Certificate) -> Snapshot {
        var readable: [Scope: UInt64] = [:]
        for scope in scopes(for: certificate) { readable[scope] = totals[scope]?.records }
        return Snapshot(totals: readable, scopeCount: totals.count)
    }

    /// The number of records since the snapshot that the peer may read.
    func count(since snapshot: Snapshot, for certificate: Certificate) -> UInt64 {
        var count: UInt64 = 0
        func add(_ more: UInt64) { count = count.saturatingAdd(more) }
        for (scope, previous) in snapshot.totals {
            add((totals[scope]?.records ?? previous) - previous)
        }
        guard totals.count > snapshot.scopeCount else { return count }
        for scope in scopes(for: certificate) {
            if let total = totals[scope], total.number >= snapshot.scopeCount { add(total.records) }
        }
        return count
    }

    private func scopes(for certificate: Certificate) -> [Scope] {
        let candidates: [Scope] =
            certificate.readableSites.map(directory.scopes(ofSites:)) ?? Array(totals.keys)
        return candidates.filter { certificate.allows(.read, $0) }
    }
}
