// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication

/// Keeps at most three reports of anti-entropy with one peer. It only observes the rounds.
package struct SyncHistory: Sendable, Equatable {
    /// The raw values are part of the API.
    package enum Verdict: String, Sendable {
        case inSync = "in_sync"
        /// The last round found different roots, and none has found them equal since.
        case differs
        case unknown
    }

    /// For this long, the small repairs of a busy link do not hide the healing of a partition.
    package static let healingLifetime: Duration = .seconds(600)

    /// The rounds in progress, or else the last ones; nil until the link's first round.
    package private(set) var latest: SyncReport?
    /// What the last round has found so far. `PeerStatus.verdict` waits for its end.
    private(set) var finding: Verdict = .unknown
    private var isOpen: Bool = false
    private var isLastRound: Bool = false
    private var bytesBeforeRound: UInt64 = 0
    private var scopesBeforeRound: Int = 0
    /// The first repair on a link, which heals the partition before it, and the last one since.
    private var closedRepairs: [SyncReport] = []
    private var hasRepairedOnLink: Bool = false

    /// Whether the last round has moved commits, and another may follow at once.
    package var isRepairing: Bool {
        isOpen && !isLastRound && latest?.total.bytes != bytesBeforeRound
    }

    /// The latest report of a repair, and after it those that are still recent.
    package func repairs(now: Instant) -> [SyncReport] {
        var all: [SyncReport] = closedRepairs.reversed()
        if isOpen, let latest, latest.hasRepaired { all.insert(latest, at: 0) }
        return all.prefix(1) + all.dropFirst().filter { now.since($0.at) < Self.healingLifetime }
    }

    /// - Returns: the previous report, if this round does not continue it and so closes it.
    mutating func beginRound(roundsMax: Int, now: Instant) -> SyncReport? {
        let isFruitless: Bool = finding == .differs && !isRepairing
        let closed: SyncReport? = isFruitless || isLastRound ? close() : nil
        if !isOpen { latest = SyncReport(at: now) }
        isOpen = true
        finding = .unknown
        bytesBeforeRound = latest?.total.bytes ?? 0
        scopesBeforeRound = latest?.scopeCount ?? 0
        latest?.at = now
        latest?.rounds += 1
        isLastRound = latest?.rounds == roundsMax
        return closed
    }

    /// - Returns: the report, if the step has proven both ends in sync and so closes it.
    mutating func compared(_ result: SyncStepResult, isInSync: Bool) -> SyncReport? {
        guard case .outcome(let outcome) = result, let rounds = latest?.rounds else {
            finding = .unknown
            return nil
        }
        // Rounds take the subsets of the scopes in turn.
        if rounds <= outcome.subsetCount {
            latest?.scopeCount = scopesBeforeRound + outcome.scopeCount
        }
        latest?.add(differing: outcome.differingScopes)
        count(digestBytes: outcome.reply.encoded.count)
        if !outcome.differingScopes.isEmpty { finding = .differs }
        guard isInSync else { return nil }
        finding = .inSync
        return close()
    }

    mutating func count(digestBytes: Int) { if isOpen { latest?.digestBytes += digestBytes } }

    mutating func count(
        _ message: CommitsMessage, _ direction: SyncReport.Direction, records: Int, bytes: Int
    ) {
        if isOpen { latest?.add(message, direction, records: records, bytes: bytes) }
    }

    /// - Returns: the report of the rounds that the end of the link has interrupted.
    mutating func linkEnded() -> SyncReport? {
        let closed: SyncReport? = close()
        latest = nil
        finding = .unknown
        hasRepairedOnLink = false
        return closed
    }

    private mutating func close() -> SyncReport? {
        guard isOpen, let latest else { return nil }
        isOpen = false
        if latest.hasRepaired {
            closedRepairs = closedRepairs.prefix(hasRepairedOnLink ? 1 : 0) + [latest]
            hasRepairedOnLink = true
        }
        return latest
    }
}
