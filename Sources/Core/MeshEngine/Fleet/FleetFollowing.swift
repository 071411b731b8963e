// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshDiscovery
internal import MeshLink
internal import MeshMembership
internal import MeshReplication
internal import MeshTrust

/// Applies fleet changes to a running engine. The rules are in the article `FleetChangeFormat`.
extension Engine {
    mutating func apply(_ changes: FleetState, now: Instant) {
        let previous = fleet
        fleet.merge(changes)
        guard fleet.changes.count > previous.changes.count else { return }
        regroup(since: previous)
        if fleet.seedChange != previous.seedChange { announceSeeds(now) }
        emitReceipt()
    }

    private mutating func emitReceipt() {
        // A central server may be unable to dial its own public address, and has no need to.
        let isWaiting = !seeds.candidates.isEmpty && !own.ticket.isCentral
        let receipt = FleetReceipt(fleet, site: own.ticket.site, keepsPreviousSeeds: isWaiting)
        emit(.fleetApplied(receipt, seeds))
    }

    // MARK: Groups

    private mutating func regroup(since previous: FleetState) {
        own = fleet.current(own)
        for (node, exchange) in exchanges {
            exchanges[node]?.certificate = fleet.current(exchange.certificate)
        }
        // An author that was refused may belong to the group now, and so may this server.
        let isFreed = waits.free { log, cause in
            if case .blocked = cause { log.scope.isOfGroup } else { false }
        }
        func hasChanged(_ site: String) -> Bool {
            fleet.groupsVersion(of: site) != previous.groupsVersion(of: site)
        }
        let affectsAll = isFreed || hasChanged(own.ticket.site)
        let affected = links.filter { affectsAll || hasChanged($0.value.site) }
        for (id, link) in affected {
            let peer = regrouped(link.peer)
            links[id]?.peer = peer
            wantSync(id)
        }
    }

    /// A peer with the groups whose records may cross its link.
    func regrouped(_ peer: LinkMachine.Peer) -> LinkMachine.Peer {
        var peer = peer
        peer.certificate = fleet.current(peer.certificate)
        guard !peer.followsFleetChanges else { return peer }
        // An older server closes a link that mentions a group outside either ticket. Removals
        // apply all the same, or a stolen server could keep a group by claiming to be old.
        var groups = peer.certificate.groupOverrides.filter { !$0.value }
        for group in own.groups where !own.ticket.groups.contains(group) { groups[group] = false }
        peer.certificate = peer.certificate.overriding(groups: groups)
        return peer
    }

    /// Selects the scopes that both ends of a link may have held at some time.
    func everShared(with peer: LinkMachine.Peer) -> @Sendable (Scope) -> Bool {
        let known = peer.followsFleetChanges ? fleet : FleetState()
        let ends = [known.cumulative(own), known.cumulative(peer.certificate)]
        return { scope in ends.allSatisfy { $0.allows(.read, scope) } }
    }

    /// Sends what this site wrote to a group before it left, which anti-entropy no longer covers.
    ///
    /// Each unconfirmed log goes to the centre, or to the gateway, once for each link and length.
    mutating func drainFormerGroups(over id: LinkID) {
        guard let link = links[id],
            link.peer.certificate.ticket.isCentral || link.node == membership.gateway
        else { return }
        let wasShared = everShared(with: link.peer)
        for (log, end) in reporting.ledger.frontiers.sorted(by: { $0.key < $1.key })
        where fleet.withdraws(log.scope, from: own.ticket) && wasShared(log.scope) {
            let start = max(link.drained[log] ?? 0, reporting.ledger.confirmed[log] ?? 0)
            guard start < end else { continue }
            links[id]?.drained[log] = end
            queue(id, [.tail(log.scope, log.author, after: start)])
            pump(id)
        }
    }

    // MARK: Seeds

    /// The only central server has nobody to dial. It would report the address of a former central
    /// server as down, or its own if that is not yet in use or is unreachable from the inside.
    private var isOnlyCentre: Bool {
        own.ticket.isCentral && !membership.members.contains(where: \.isCentralMember)
    }

    /// A central server has joined or left the mesh.
    mutating func reviewSeeds(_ now: Instant) {
        guard fleet.seedChange != nil, seeds.isOnlyCentre != isOnlyCentre else { return }
        announceSeeds(now)
        emitReceipt()
    }

    private mutating func announceSeeds(_ now: Instant) {
        seeds.isOnlyCentre = isOnlyCentre
        guard !seeds.isOnlyCentre else { return updateDials(now) }
        seeds.announce(fleet.seeds)
        for link in links.values where link.peer.certificate.ticket.isCentral {
            if let address = link.origin.dialled { _ = seeds.reachedCentre(at: address) }
        }
        updateDials(now)
    }

    /// A dial has met a server, whether or not its link stays.
    mutating func dialReached(_ peer: Certificate, at address: Address, now: Instant) {
        dials.linked(address, to: peer.node, now: now)
        if peer.ticket.isCentral { confirmSeed(address, now) }
    }

    /// A dial has met this server itself.
    mutating func dialReachedSelf(at address: Address, now: Instant) {
        if own.ticket.isCentral { confirmSeed(address, now) }
    }

    private mutating func confirmSeed(_ address: Address, _ now: Instant) {
        guard seeds.reachedCentre(at: address) else { return }
        updateDials(now)
        emitReceipt()
    }

    private mutating func updateDials(_ now: Instant) {
        let members = membership
        let linked = Set(links.values.compactMap(\.origin.dialled))
        // Without multicast, a ticket's seeds may be how a server finds its neighbours.
        dials.setSeeds(seeds.active, testing: seeds.candidates.subtracting(linked), now: now) {
            members.member($0)?.isCentral == false
        }
    }
}

extension Member {
    fileprivate var isCentralMember: Bool { isCentral && state != .left && state != .revoked }
}
