// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshMembership
internal import MeshReplication
internal import MeshTrust

/// Decides when a new or restored server has received all decrements of bounded counters.
///
/// Such a counter stays at or above zero because each server subtracts only from its own allowance,
/// its *rights*. A server that has missed decrements overestimates its rights, so it must not use
/// them yet. The same applies to rights that it takes over from a former server of its site.
///
/// Any peer may have the only copy of a decrement, so each must *confirm* a scope: anti-entropy
/// must show that none of the peer's records is missing locally. A server without a link to the
/// centre asks a neighbour (a server of its site) to relay. This type implements both ends:
/// 1. The server sends `catchingUp(true)`. The neighbour acknowledges with `centreConfirmed([])`.
/// 2. The neighbour syncs with the centre, and sends the confirmed scopes in `centreConfirmed`.
/// 3. The server syncs with the neighbour, and sends `catchingUp(false)` once it has caught up.
///
/// Throughout, a nil scope stands for all scopes. The article `CounterFormat` has the rules.
struct CounterCatchUp {
    /// A neighbour that ignores `catchingUp` for this long runs release 0.3.0 or earlier.
    private static let responseTimeout: Duration = .seconds(2)
    /// Extra anti-entropy rounds are requested for only this long, as the wait can last for days.
    private static let extraRoundsPeriod: Duration = .seconds(60)

    /// Set after a restore from a snapshot, which invalidates all confirmations so far.
    var wasRestored: Bool = false
    /// The site's former servers as of the last tick. If one is added, the catch-up restarts.
    private var formerNeighbours: Set<NodeID> = []
    private var nextLinkScan: Instant = Instant(nanoseconds: 0)
    private var extraRoundsSince: [LinkID: Instant] = [:]
    private var announcedAt: [LinkID: Instant] = [:]
    /// The neighbours that are catching up, with the confirmations already relayed to each.
    private var peersCatchingUp: [LinkID: Set<Scope?>] = [:]
    /// The scopes that the centre has confirmed to each neighbour, according to that neighbour.
    private var confirmedByCentre: [LinkID: Set<Scope?>] = [:]

    mutating func announceCatchUp(_ link: Link, now: Instant, _ out: inout Output) {
        guard link.isSameSite, announcedAt[link.id] == nil else { return }
        announcedAt[link.id] = now
        confirmedByCentre[link.id] = nil
        out.send(.catchingUp(true), to: link.id)
    }

    mutating func remove(_ id: LinkID) {
        extraRoundsSince[id] = nil
        announcedAt[id] = nil
        peersCatchingUp[id] = nil
        confirmedByCentre[id] = nil
    }

    mutating func receive(
        _ message: LinkMessage, on link: Link, membership: Membership,
        tracker: inout CounterSyncTracker, _ out: inout Output
    ) {
        guard link.isSameSite else { return out.count(.rightsRefused) }
        switch message {
        case .catchingUp(true):
            peersCatchingUp[link.id] = []
            if link.isCentral { return }
            // Earlier rounds with the centre may have missed decrements, so do not relay them.
            tracker.discardResults { membership.member($0)?.isCentral == true }
            out.send(.centreConfirmed([]), to: link.id)
        case .centreConfirmed([]?): confirmedByCentre[link.id] = []
        case .centreConfirmed(let scopes):
            // A list that arrives before the neighbour's acknowledgement is outdated.
            if confirmedByCentre[link.id] != nil {
                confirmedByCentre[link.id] = scopes.map { Set($0) } ?? [nil]
            }
            // The neighbour may have fetched more from the centre, so it must confirm again.
            tracker.discardResults { $0 == link.node }
        default:
            // `.catchingUp(false)`: the neighbour has finished, and may have new records too.
            peersCatchingUp[link.id] = nil
            if confirmedByCentre[link.id]?.contains(nil) != true {
                tracker.discardResults { $0 == link.node }
            }
        }
        extraRoundsSince = [:]
    }

    /// Requests anti-entropy rounds, relays their results, and publishes the scopes that caught up.
    mutating func tick(
        _ holders: inout RightsHolders, routes: RightsRoutes, replicator: inout Replicator,
        now: Instant, _ out: inout Output
    ) {
        let directory: RightsDirectory = holders.directory
        let isRelaying: Bool = !peersCatchingUp.isEmpty && !routes.links.own.ticket.isCentral
        let mustRestart: Bool =
            wasRestored || !directory.formerNeighbours.isSubset(of: formerNeighbours)
        wasRestored = false
        formerNeighbours = directory.formerNeighbours
        if !directory.mayLackDecrements {
            for id in announcedAt.keys.sorted() { out.send(.catchingUp(false), to: id) }
        }
        if mustRestart || !directory.mayLackDecrements { announcedAt = [:] }
        if mustRestart || !(directory.mayLackDecrements || isRelaying) {
            replicator.counterSync = CounterSyncTracker()
            extraRoundsSince = [:]
        }
        guard directory.mayLackDecrements || isRelaying else { return }
        replicator.counterSync.isEnabled = true
        // The loop below visits every link, and a centre has hundreds, so it is rate-limited.
        guard nextLinkScan <= now else { return }
        nextLinkScan = now.advanced(by: .milliseconds(5 * routes.links.count))
        let results: [NodeID: CounterComparison] = replicator.counterSync.results
        for link in routes.links.sorted(where: { directory.mayLackDecrements || $0.isCentral }) {
            if directory.mayLackDecrements { announceCatchUp(link, now: now, &out) }
            if isRelaying, link.isCentral, let result = results[link.node] { relay(result, &out) }
            guard replicator.isIdleAfterRound(link.id) else { continue }
            let since: Instant = extraRoundsSince[link.id] ?? now
            extraRoundsSince[link.id] = since
            if results[link.node]?.confirms(nil) != true, now.since(since) < Self.extraRoundsPeriod
            {
                replicator.requestRound(link.id)
            }
        }
        guard directory.mayLackDecrements, !directory.isStarting else { return }
        let peers: [Link] = routes.links.sorted { $0.isSameSite || $0.isCentral }
        let confirmed: Set<Scope?> = Set(results.values.flatMap(\.confirmedScopes)).filter {
            scope in
            scope.map(directory.isCatchingUp) != false
                && isFullyConfirmed(scope, in: directory, peers: peers, routes: routes, now: now) {
                    results[$0]?.confirms(scope) == true
                }
        }
        if confirmed.contains(nil) {
            holders.publish(.confirmed(nil), &out)
            if directory.awaitsFormerServers {
                holders.publish(.caughtUpWithFormer(formerNeighbours), &out)
            }
        } else if !confirmed.isEmpty {
            holders.publish(.confirmed(Set(confirmed.compactMap { $0 })), &out)
        }
    }

    private mutating func relay(_ centre: CounterComparison, _ out: inout Output) {
        let confirmed: Set<Scope?> = centre.confirmedScopes
        // Scopes beyond the limit wait for the report that covers all.
        let listed = Array(confirmed.compactMap { $0 }.sorted().prefix(LinkMessage.confirmedMax))
        for (id, reported) in peersCatchingUp.sorted(by: { $0.key < $1.key })
        where !reported.contains(nil) && !confirmed.isSubset(of: reported) {
            peersCatchingUp[id] = reported.union(confirmed)
            out.send(.centreConfirmed(confirmed.contains(nil) ? nil : listed), to: id)
        }
    }

    /// Whether the neighbours and the other end of the WAN have confirmed a scope. For a site that
    /// end is the centre, and for the centre it is every site that has the scope.
    private func isFullyConfirmed(
        _ scope: Scope?, in directory: RightsDirectory, peers: [Link], routes: RightsRoutes,
        now: Instant, confirms: (NodeID) -> Bool
    ) -> Bool {
        let own: Certificate = routes.links.own
        // Every linked neighbour must confirm. Unlinked ones must too, with three exceptions: this
        // server has no past decrements to recover, the site is too large for all its servers to
        // link, or an operator has declared the neighbour switched off.
        let needsUnlinked: Bool = !directory.hasNoHistory && !routes.membership.isLargeSite
        let exempt: [NodeID] = directory.releasedAndUnreachable + [own.node]
        guard peers.allSatisfy({ confirms($0.node) || (scope != nil && !$0.isSameSite) }),
            !needsUnlinked
                || directory.members.allSatisfy({ exempt.contains($0.node) || confirms($0.node) })
        else { return false }
        let confirmers: [Link] = peers.filter { confirms($0.node) }
        if own.ticket.isCentral {
            // Each site served here must confirm through one of its servers. Another central server
            // of that site's shard may confirm instead, if it has caught up or the site is online.
            return directory.hasNoHistory
                || directory.edgeSites(storing: scope).allSatisfy { site, servers in
                    let isOnline: Bool = servers.contains { $0.state == .alive }
                    return !own.ticket.serves(site: site) || servers.contains { confirms($0.node) }
                        || confirmers.contains {
                            $0.certificate.ticket.serves(site: site)
                                && (peersCatchingUp[$0.id] == nil || isOnline)
                        }
                }
        }
        // An edge server needs the centre's confirmation, direct or relayed. Where unlinked
        // neighbours are not needed, that of a neighbour that is not catching up is enough.
        return confirmers.contains { link in
            if link.isCentral || (!needsUnlinked && peersCatchingUp[link.id] == nil) { return true }
            if let scopes = confirmedByCentre[link.id] {
                return !scopes.isDisjoint(with: [scope, nil])
            }
            // An old release cannot relay. Accept its own confirmation if it has the WAN link.
            return routes.membership.claimsUplink(link.node)
                && now.since(announcedAt[link.id] ?? now) >= Self.responseTimeout
        }
    }
}
