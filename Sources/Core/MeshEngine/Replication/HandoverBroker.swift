// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshReplication
internal import MeshTrust

/// Lets a stopping server lend its *rights*, the amounts that it may subtract from bounded
/// counters, to another server of its site.
///
/// Suppose that server A is stopping. A sends `.stopping` to the other servers of its site, which
/// respond with `.acceptsRights`. A writes a record that offers the rights to one willing server B,
/// and B writes a record that accepts. These replicated *custody* records say who holds the rights.
/// This type collects the state of each link, and `RightsHandover` decides which records to write.
struct HandoverBroker {
    private static let repeatInterval: Duration = .seconds(1)
    /// How long after a change of custody extra anti-entropy rounds are requested. The period is
    /// limited because an offer may stay unaccepted for days.
    private static let extraRoundsPeriod: Duration = .seconds(10)

    private var stoppingSince: Instant?
    private var notifiedOfStop: Set<LinkID> = []
    private var stoppingPeers: Set<LinkID> = []
    /// Whether each neighbour is willing to borrow this server's rights.
    private var responses: [LinkID: Bool] = [:]
    /// Who had each server's rights at `changedAt`.
    private var custody: [NodeID: RightsCustody] = [:]
    private var changedAt: Instant = Instant(nanoseconds: 0)
    /// When each link was first idle after `changedAt`. A sync that ended earlier may have begun
    /// before the custody change, so only a later sync proves that the peer has the change.
    private var idleAt: [LinkID: Instant] = [:]
    private var lastChanges: [CustodyChange] = []
    private var nextRepeat: Instant = Instant(nanoseconds: 0)

    mutating func stop(_ directory: RightsDirectory, now: Instant, _ out: inout Output) {
        stoppingSince = now
        restartTimers(now: now)
        let changes = RightsHandover(directory, peers: [:], stoppingFor: .zero).offersToRefresh
        if !changes.isEmpty { out.emit(.changeCustody(changes)) }
    }

    /// Handles `.acceptsRights`, or else `.stopping`, which it answers once per link.
    mutating func receive(
        _ message: LinkMessage, on link: Link, canBorrow: Bool, _ out: inout Output
    ) {
        guard link.isSameSite else { return out.count(.rightsRefused) }
        if case .acceptsRights(let isWilling) = message {
            responses[link.id] = isWilling
        } else if stoppingPeers.insert(link.id).inserted {
            out.send(.acceptsRights(canBorrow && stoppingSince == nil), to: link.id)
        }
    }

    mutating func remove(_ id: LinkID) {
        notifiedOfStop.remove(id)
        stoppingPeers.remove(id)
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
            restartTimers(now: now)
        }
        let isDue: Bool = nextRepeat <= now
        let needsRounds: Bool =
            isDue && now.since(changedAt) < Self.extraRoundsPeriod
            && directory.memberCustodies.contains { record in
                !record.isAccepted && [record.giver, record.holder].contains(links.own.node)
            }
        var peers: [NodeID: RightsHandover.Peer] = [:]
        for link in links.filter({ $0.isSameSite || $0.isCentral }) {
            if stoppingSince != nil, link.isSameSite, notifiedOfStop.insert(link.id).inserted {
                out.send(.stopping, to: link.id)
            }
            let peer: RightsHandover.Peer = peerState(link, replicator: replicator, now: now)
            if needsRounds, !peer.hasEqualDigests { replicator.requestRound(link.id) }
            peers[link.node] = peer
        }
        let rules = RightsHandover(
            directory, peers: peers, stoppingFor: stoppingSince.map(now.since))
        let changes: [CustodyChange] = rules.changes
        if !changes.isEmpty, isDue || changes != lastChanges { out.emit(.changeCustody(changes)) }
        lastChanges = changes
        if isDue { nextRepeat = now.advanced(by: Self.repeatInterval) }
        if rules.mayStop { out.emit(.readyToStop) }
    }

    private mutating func restartTimers(now: Instant) {
        changedAt = now
        idleAt = [:]
        nextRepeat = now.advanced(by: Self.repeatInterval)
    }

    private mutating func peerState(
        _ link: Link, replicator: Replicator, now: Instant
    ) -> RightsHandover.Peer {
        let isIdle: Bool = replicator.isIdleAfterRound(link.id)
        if isIdle, idleAt[link.id] == nil { idleAt[link.id] = now }
        var peer = RightsHandover.Peer()
        peer.isNeighbour = link.isSameSite
        peer.isStopping = stoppingPeers.contains(link.id)
        peer.isWilling = responses[link.id]
        // Under load digests may never be equal, so an idle link serves as a weaker sign of sync.
        peer.isCaughtUp = isIdle && RightsHolders.isInSync(link, replicator: replicator, now: now)
        if let equalAt = replicator.progress.lastInSync(link.node), let idle = idleAt[link.id] {
            peer.hasEqualDigests = equalAt > idle
        }
        return peer
    }
}
