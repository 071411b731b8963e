// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshReplication
internal import MeshTrust

/// Drives the handover by which a stopping server lends its rights to decrement bounded counters to
/// another server of its site.
///
/// The server announces `.stopping`, and each neighbour responds with `.acceptsRights`. From that
/// and the state of the links, `RightsHandover` decides which offers and acceptances to store.
struct HandoverBroker {
    private static let repeatInterval: Duration = .seconds(1)
    /// How long after a change of custody extra anti-entropy rounds are requested. The period is
    /// limited because an offer may stay unaccepted for days.
    private static let urgentPeriod: Duration = .seconds(10)

    private var stoppingSince: Instant?
    private var notified: Set<LinkID> = []
    private var stopping: Set<LinkID> = []
    /// Whether each neighbour is willing to borrow this server's rights.
    private var responses: [LinkID: Bool] = [:]
    /// Who had each server's rights at `changedAt`.
    private var custody: [NodeID: ShareCustody] = [:]
    private var changedAt: Instant = Instant(nanoseconds: 0)
    /// When each link was first idle after `changedAt`. An anti-entropy round proves that the peer
    /// has that change only if it succeeds after this time.
    private var idleAt: [LinkID: Instant] = [:]
    private var lastMoves: [ShareMove] = []
    private var nextRepeat: Instant = Instant(nanoseconds: 0)

    mutating func stop(_ directory: RightsDirectory, now: Instant, _ out: inout Output) {
        stoppingSince = now
        noteChange(now: now)
        let moves = RightsHandover(directory, peers: [:], stoppingFor: .zero).restatements
        if !moves.isEmpty { out.emit(.moveShares(moves)) }
    }

    /// Handles `.acceptsRights`, or else `.stopping`, which it answers once per link.
    mutating func receive(_ message: LinkMessage, on link: Link, isAble: Bool, _ out: inout Output)
    {
        guard link.isSameSite else { return out.count(.rightsRefused) }
        if case .acceptsRights(let isWilling) = message {
            responses[link.id] = isWilling
        } else if stopping.insert(link.id).inserted {
            out.send(.acceptsRights(isAble && stoppingSince == nil), to: link.id)
        }
    }

    mutating func remove(_ id: LinkID) {
        notified.remove(id)
        stopping.remove(id)
        responses[id] = nil
        idleAt[id] = nil
    }

    mutating func tick(
        _ directory: RightsDirectory, links: LinkTable, replicator: inout Replicator, now: Instant,
        _ out: inout Output
    ) {
        if stoppingSince == nil, directory.custody.values.allSatisfy(\.isWithOwner) { return }
        if custody != directory.custody {
            custody = directory.custody
            noteChange(now: now)
        }
        let isDue: Bool = nextRepeat <= now
        let needsRounds: Bool =
            isDue && now.since(changedAt) < Self.urgentPeriod
            && directory.shares.contains { share in
                !share.isAccepted && [share.giver, share.holder].contains(links.own.node)
            }
        var peers: [NodeID: RightsHandover.Peer] = [:]
        for link in links.sorted(where: { $0.isSameSite || $0.isCentral }) {
            if stoppingSince != nil, link.isSameSite, notified.insert(link.id).inserted {
                out.send(.stopping, to: link.id)
            }
            let peer: RightsHandover.Peer = observe(link, replicator: replicator, now: now)
            if needsRounds, !peer.isProvenEqual { replicator.requestRound(link.id) }
            peers[link.node] = peer
        }
        let rules = RightsHandover(
            directory, peers: peers, stoppingFor: stoppingSince.map(now.since))
        let moves: [ShareMove] = rules.moves
        if !moves.isEmpty, isDue || moves != lastMoves { out.emit(.moveShares(moves)) }
        lastMoves = moves
        if isDue { nextRepeat = now.advanced(by: Self.repeatInterval) }
        if rules.isFinished { out.emit(.readyToStop) }
    }

    private mutating func noteChange(now: Instant) {
        changedAt = now
        idleAt = [:]
        nextRepeat = now.advanced(by: Self.repeatInterval)
    }

    private mutating func observe(
        _ link: Link, replicator: Replicator, now: Instant
    ) -> RightsHandover.Peer {
        let isIdle: Bool = replicator.isSettled(link.id)
        if isIdle, idleAt[link.id] == nil { idleAt[link.id] = now }
        var peer = RightsHandover.Peer()
        peer.isNeighbour = link.isSameSite
        peer.isStopping = stopping.contains(link.id)
        peer.isWilling = responses[link.id]
        // Under load digests may never be equal, so an idle link serves as a weaker sign of sync.
        peer.isCaughtUp = isIdle && RightsHolders.isInSync(link, replicator: replicator, now: now)
        if let proof = replicator.progress.lastInSync(link.node), let idle = idleAt[link.id] {
            peer.isProvenEqual = proof > idle
        }
        return peer
    }
}
