// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Learns from anti-entropy in which counter scopes this server has all that a peer had.
///
/// Equal digests show that. A peer that keeps writing or cannot store is never equal, so a round
/// also counts once everything that the peer streamed in it is stored.
struct CounterEvidence {
    private struct Round {
        let node: NodeID
        var incomplete: Set<Scope>
        var streamed: Set<Scope> = []
        var received: Set<LogName> = []
        var sentCount: Int = 0
        var hasEnded: Bool = false
    }

    /// A round that moves more logs may have reached a size limit, and left some for the next.
    private static let logsMax: Int = 64

    var isWanted: Bool = false
    private(set) var results: [NodeID: CounterComparison] = [:]
    private var rounds: [LinkID: Round] = [:]

    /// Only rounds that begin after this call count for these peers.
    mutating func forget(where isOutdated: (NodeID) -> Bool) {
        results = results.filter { !isOutdated($0.key) }
        rounds = rounds.filter { !isOutdated($0.value.node) }
    }

    mutating func begin(on id: LinkID, with node: NodeID, skipping logs: Set<LogName>) {
        if isWanted { rounds[id] = Round(node: node, incomplete: Set(logs.map(\.scope))) }
    }

    mutating func abandon(_ id: LinkID) { rounds[id] = nil }

    mutating func compared(_ result: ComparisonResult, on id: LinkID) {
        guard case .outcome(let outcome) = result else { return abandon(id) }
        rounds[id]?.sentCount += outcome.streams.count
        guard let node = rounds[id]?.node, var comparison = outcome.counters else { return }
        rounds[id]?.streamed = comparison.streamed
        comparison.complete.formUnion(results[node]?.complete ?? [])
        results[node] = comparison
    }

    mutating func received(_ message: CommitsMessage, outcome: IngestOutcome, on id: LinkID) {
        guard let count = rounds[id]?.received.count else { return }
        // A peer that is sending a file may defer other logs beyond the end of the round.
        if count >= Self.logsMax || message.hasFileChunk { return abandon(id) }
        rounds[id]?.received.insert(message.log)
        let isStored: Bool = outcome.refusal == nil && outcome.waits == nil && !outcome.hasGap
        if !isStored || outcome.isFork || message.author.life.isSeal {
            rounds[id]?.incomplete.insert(message.scope)
        }
    }

    mutating func peerEnded(_ id: LinkID) { rounds[id]?.hasEnded = true }

    /// Call this whenever the store has processed all that the peer has sent.
    mutating func drained(_ id: LinkID) {
        guard let round = rounds[id], round.hasEnded, round.sentCount < Self.logsMax else { return }
        results[round.node]?.complete.formUnion(round.streamed.subtracting(round.incomplete))
        rounds[id] = nil
    }
}
