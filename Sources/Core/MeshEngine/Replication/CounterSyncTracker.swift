// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Watches anti-entropy to find the counter scopes in which this server has caught up with a peer.
/// A new or restored server must catch up before it may decrement a bounded counter.
///
/// Equal digests prove that we have caught up in a scope. However, the digests may never match if
/// the peer keeps writing or cannot store records. We therefore also accept two *clean* rounds in a
/// row. A round is clean if we stored everything that the peer sent. One clean round is not enough,
/// because the peer may have failed to read some records.
struct CounterSyncTracker {
    private struct Round {
        let node: NodeID
        let isCentral: Bool
        let previouslyClean: Set<Scope>
        /// The scopes in which the round may have missed records, so that it is not clean.
        var dirtyScopes: Set<Scope>
        /// The scopes in which this round should deliver all records that this server lacks.
        var coveredScopes: Set<Scope> = []
        var receivedLogs: Set<LogName> = []
        var sentScopes: [Scope] = []
        var hasEnded: Bool = false
        /// Nil until the round has ended and its records are stored.
        var cleanScopes: Set<Scope>?
    }

    /// A round that moves more logs may have reached a size limit, and left some for the next.
    private static let logsMax: Int = 64

    var isEnabled: Bool = false
    private(set) var results: [NodeID: CounterComparison] = [:]
    private var rounds: [LinkID: Round] = [:]

    /// Only rounds that begin after this call count for these peers.
    mutating func discardResults(where isOutdated: (NodeID) -> Bool) {
        results = results.filter { !isOutdated($0.key) }
        rounds = rounds.filter { !isOutdated($0.value.node) }
    }

    mutating func begin(on link: Link, skipping logs: Set<LogName>) {
        guard isEnabled else { return }
        rounds[link.id] = Round(
            node: link.node, isCentral: link.isCentral,
            previouslyClean: rounds[link.id]?.cleanScopes ?? [],
            dirtyScopes: Set(logs.map(\.scope)))
    }

    mutating func abandon(_ id: LinkID) { rounds[id] = nil }

    mutating func compared(_ result: SyncStepResult, on id: LinkID) {
        guard case .outcome(let outcome) = result else { return abandon(id) }
        rounds[id]?.sentScopes += outcome.streams.prefix(Self.logsMax).compactMap(\.scope)
        guard let node = rounds[id]?.node, var comparison = outcome.counters else { return }
        rounds[id]?.coveredScopes = comparison.coveredByRound
        comparison.caughtUp.formUnion(results[node]?.caughtUp ?? [])
        results[node] = comparison
    }

    mutating func received(_ message: CommitsMessage, outcome: IngestOutcome, on id: LinkID) {
        guard let count = rounds[id]?.receivedLogs.count else { return }
        // A peer that is sending a file may defer other logs beyond the end of the round.
        if count >= Self.logsMax || message.hasFileChunk { return abandon(id) }
        rounds[id]?.receivedLogs.insert(message.log)
        let isStored: Bool = outcome.refusal == nil && outcome.waitsFor == nil && !outcome.hasGap
        // A summary lists a node's finished logs, which changes the set of logs to compare.
        if !isStored || outcome.isFork || message.author.generation.isSummary {
            rounds[id]?.dirtyScopes.insert(message.scope)
        }
    }

    mutating func peerEnded(_ id: LinkID) { rounds[id]?.hasEnded = true }

    /// Call this whenever the store has processed all that the peer has sent.
    mutating func drained(_ id: LinkID) {
        guard let round = rounds[id], round.hasEnded, round.cleanScopes == nil,
            round.sentScopes.count < Self.logsMax
        else { return }
        var cleanScopes: Set<Scope> = round.coveredScopes.subtracting(round.dirtyScopes)
        // A central server that has lost its database connection sends nothing, which would look
        // clean. So with such a peer, count only the scopes in which a log was transferred.
        if round.isCentral {
            cleanScopes.formIntersection(round.receivedLogs.map(\.scope) + round.sentScopes)
        }
        rounds[id]?.cleanScopes = cleanScopes
        results[round.node]?.caughtUp.formUnion(cleanScopes.intersection(round.previouslyClean))
    }
}
