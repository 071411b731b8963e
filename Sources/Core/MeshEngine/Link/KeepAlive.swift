// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshMembership
internal import MeshTrust

/// Links that stay: a ping where a peer is silent, an end where it stays so.
extension Engine {
    /// Closes a connection that is no link of this node, and says why: nothing is left of it that
    /// could say so when it ends.
    mutating func turnAway(_ id: LinkID, _ card: Certificate, reason: CloseReason) {
        emit(.note(.linkEnded(with: card, reason), id))
        emit(.close(id, reason: reason))
    }

    /// The end that asked for metering adapts the ping interval, starting from what it has learnt.
    mutating func resumeKeepAlive(_ id: LinkID) {
        guard let link = links[id], link.isMetered, link.origin.isMetered else { return }
        let initial = KeepAliveInterval(longest: tuning.meteredPingInterval)
        links[id]?.liveness.keepAlive = keepAlives[link.node] ?? initial
    }

    mutating func learnKeepAlive(from link: LinkState, _ reason: CloseReason, now: Instant) {
        guard let before = link.liveness.keepAlive else { return }
        var after = before
        if reason.isLoss { after.lost(idle: now.since(link.liveness.lastHeard)) }
        if keepAlives[link.node] == nil, keepAlives.count >= limits.links { keepAlives = [:] }
        keepAlives[link.node] = after
        if after.current < before.current {
            emit(.note(.keepAliveShortened(to: after.current), nil))
        }
    }

    func isDue(_ id: LinkID, _ now: Instant) -> Bool {
        guard let link = links[id] else { return false }
        return link.isDue(isNear: link.site == own.ticket.site, tuning, now: now)
    }

    /// Moving bytes prove that the peer is alive, and explain why a comparison is waiting.
    mutating func progressed(_ id: LinkID, _ now: Instant) {
        links[id]?.liveness.progressed(now: now)
        links[id]?.asking?.progressed(now: now)
        if let node = links[id]?.node { membership.heard(node, now: now) }
    }

    mutating func receive(_ id: LinkID, pong number: UInt64, _ now: Instant) {
        let isMultiplexed = links[id]?.isMultiplexed == true
        if isMultiplexed, number == LinkMessage.orderedPing { return noteLosersShown(id, now) }
        if links[id]?.liveness.pong(number, now: now) == false { counters.add(.pongUnasked) }
        if !isMultiplexed { noteLosersShown(id, now) }
    }

    mutating func keepAlive(_ id: LinkID, _ now: Instant) {
        guard let link = links[id] else { return }
        let isNear = link.site == own.ticket.site
        if let reason = link.liveness.verdict(isNear: isNear, tuning, now: now) {
            return close(id, reason)
        }
        membership.note(
            link.node, isSilent: link.liveness.isOverdue(tuning, now: now), now: now)
        if let number = links[id]?.liveness.ping(isNear: isNear, tuning, &entropy, now: now) {
            if link.isMultiplexed, link.losers.isSent { send(id, .ping(LinkMessage.orderedPing)) }
            links[id]?.losers.pinged()
            send(id, .ping(number))
            offerLosers(id, now)
        }
    }
}
