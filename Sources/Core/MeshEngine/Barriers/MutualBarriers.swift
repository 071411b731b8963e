// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshLink
internal import MeshReplication
internal import MeshTrust

/// How far `MutualBarriers` has come with one peer.
package struct MutualProgress: Sendable {
    /// Each server includes the other's state of this time, in all scopes that they share.
    package var provenAsOf: Instant?
    /// Some of the scopes in which the peer has yet to confirm this server's records.
    package var outgoing: [Scope] = []
    /// Some of the scopes in which this server has yet to confirm the peer's records.
    package var incoming: [Scope] = []

    package init() {}
}

/// Proves that this server and a peer include each other's state, with a barrier in each direction
/// for every scope that they share.
///
/// Neither server knows which scopes the other has, so anti-entropy rounds list them first. Those
/// rounds also transfer what the barriers then wait for.
struct MutualBarriers {
    private struct Run {
        let since: Instant
        var requestedAt: Instant
        var roundsBegun: Int = 0
        var listedSubsets: Set<ScopeSubset> = []
        var isListed: Bool = false
        /// A responder's session that has sent its list, to which the initiator may yet add.
        var offer: SyncSession?
        /// The scopes whose barriers have not begun.
        var queued: [Scope] = []
    }

    /// The barriers that run at once in each direction of a link.
    private static let window: Int = 32

    private var runs: [LinkID: Run] = [:]
    /// A proof outlasts its link.
    private(set) var progress: [NodeID: MutualProgress] = [:]

    mutating func remove(_ id: LinkID) { runs[id] = nil }

    /// Asks for a proof as of a time after `since`. The caller repeats this until it has one.
    ///
    /// An earlier run finishes first, so that overlapping requests do not starve each other.
    mutating func request(on link: Link, since: Instant, now: Instant) {
        let provenAsOf: Instant = progress[link.node]?.provenAsOf ?? since
        guard since < now, provenAsOf <= since else { return }
        if runs[link.id] == nil {
            runs[link.id] = Run(since: now, requestedAt: now)
            progress[link.node, default: MutualProgress()].outgoing = []
            progress[link.node]?.incoming = []
        }
        runs[link.id]?.requestedAt = now
    }

    mutating func roundBegan(on id: LinkID) { runs[id]?.roundsBegun += 1 }

    mutating func compared(_ result: SyncStepResult, of session: SyncSession, on id: LinkID) {
        runs[id]?.offer = nil
        guard case .outcome(let outcome) = result else { return }
        // The initiator may have computed the summary that opens a responder's first round before
        // the run began. It computes every later message after a response from this end.
        let roundsMin: Int = session.role == .responder && outcome.isInSync ? 2 : 1
        guard let run = runs[id], run.roundsBegun >= roundsMin else { return }
        if let scopes = outcome.listedScopes {
            list(scopes, of: session.subset, on: id)
        } else if session.role == .responder, session.messagesReceived == 1 {
            runs[id]?.offer = session
        }
    }

    /// An initiator that agrees with the responder's list ends the round without another message.
    /// That is usual during constant writes, which make the summaries differ only for a moment.
    private mutating func roundEnded(on id: LinkID) {
        guard let session: SyncSession = runs[id]?.offer.take() else { return }
        list(session.scopesByNumber, of: session.subset, on: id)
    }

    private mutating func list(_ scopes: [Scope], of subset: ScopeSubset, on id: LinkID) {
        guard var run = runs[id], !run.isListed else { return }
        run.queued = Set(run.queued + scopes).sorted()
        run.listedSubsets.insert(subset)
        let listed: Int = run.listedSubsets.count(where: { $0.count == subset.count })
        run.isListed = listed == subset.count
        runs[id] = run
    }

    /// The links whose runs an input may have moved on.
    func links(affectedBy input: Input) -> [LinkID] {
        if runs.isEmpty { return [] }
        switch input {
        case .tick: return runs.keys.sorted()
        case .message(let id, _), .syncComputed(let id, _, _): return [id]
        default: return []
        }
    }

    /// Collects the barriers that have passed, and starts further ones.
    mutating func advance(
        on link: Link, own: Certificate, source: inout BarrierSource, replicator: inout Replicator,
        now: Instant, _ out: inout Output
    ) {
        func isShared(_ scope: Scope) -> Bool {
            own.allows(.read, scope) && link.peer.replicates(scope)
        }
        // A responder has no timeout, so only the peer's `syncEnd` ends a round that has an offer.
        if !replicator.antiEntropy.isInRound(link.id) { roundEnded(on: link.id) }
        guard var run = runs.removeValue(forKey: link.id), var state = progress[link.node],
            now.since(run.requestedAt) < Barrier.lingerTime
        else { return }
        guard run.isListed else {
            runs[link.id] = run
            if !replicator.antiEntropy.isInRound(link.id) { replicator.requestRound(link.id) }
            return
        }
        let since: Instant = run.since
        while true {
            state.outgoing.removeAll {
                !isShared($0) || source.confirm($0, since: since, on: link.id, now: now, &out)
            }
            state.incoming.removeAll {
                !isShared($0)
                    || replicator.inclusions.confirm($0, since: since, on: link, now: now, &out)
            }
            let room: Int = Self.window - max(state.outgoing.count, state.incoming.count)
            let next: [Scope] = Array(run.queued.suffix(room))
            if next.isEmpty { break }
            run.queued.removeLast(next.count)
            state.outgoing += next
            state.incoming += next
        }
        let isDone: Bool = state.outgoing.isEmpty && state.incoming.isEmpty
        if isDone { state.provenAsOf = since } else { runs[link.id] = run }
        progress[link.node] = state
    }
}
