// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshDiscovery
internal import MeshMembership
internal import MeshReplication
internal import MeshTrust

/// Chooses the addresses to dial, from seeds, beacons, gossip and earlier links.
///
/// A beacon is a server's announcement on the LAN. A seed is a bootstrap address, usually of a
/// central server, from the settings or from enrolment. An operator can announce new seeds to all
/// servers. The new seeds are only `candidates` until dialling one reaches a central server.
/// `confirmSeed` then drops the old seeds, and reports the switch in a `FleetReceipt`.
struct Dialler {
    /// Limits which servers of other sites are dialled.
    struct WANPolicy {
        /// Whether the gateway carries the site's links, so that this server needs none.
        var reliesOnGateway: Bool = false
        /// Whether the uplink has stalled, so that further central servers are tried.
        var triesOtherCentres: Bool = false
        /// Central servers to avoid. Their seeds are still dialled, and may reach other servers.
        var bypassed: Set<NodeID> = []
        var isAllowed: (Member) -> Bool = { _ in true }
    }

    private(set) var plan: DialPlan
    private let own: Certificate  // This server's certificate.
    private let limits: EngineLimits
    private let tuning: EngineTuning
    private var seeds: SeedSelection
    /// The networks that a gossiped address must be in; nil allows any.
    private var networks: [IPNetwork]?
    private var addressExchange: AddressExchange = AddressExchange()
    private var beaconHistories: [LinkID: BeaconHistory] = [:]
    private var nextDialWhileRevoked: Instant?

    init(
        own: Certificate, plan: DialPlan, seeds: SeedSelection, limits: EngineLimits,
        tuning: EngineTuning
    ) {
        (self.own, self.plan, self.seeds) = (own, plan, seeds)
        (self.limits, self.tuning) = (limits, tuning)
    }

    /// Dials the due addresses of the peers needed in this site, and one server of each other site.
    mutating func dial(
        _ wan: WANPolicy, links: LinkTable, membership: Membership, isRevoked: (NodeID) -> Bool,
        now: Instant, _ out: inout Output
    ) {
        // While we have no link within our site, announce our addresses again.
        addressExchange.repeatIfAlone(links: links, membership: membership, now: now, &out)
        let ownSite: String = own.ticket.site
        // A carried link counts as none, so that the site returns to its own line.
        let direct = links.unordered.lazy.filter { !$0.isCarried }
        let linkedSites: Set<String> = Set(direct.map(\.site))
        let hasFewLinks: Bool = links.unordered.count(where: \.isSameSite) < tuning.siteLinksMin
        let linked: Set<NodeID> = Set(direct.map(\.node))
        // Both ends keep the link that the lower node has dialled, so only that one moves a link.
        var improvable: [NodeID: Int] = [:]
        for link in direct where own.node < link.node && link.isSameSite {
            improvable[link.node] = link.origin.cost
        }
        // After `.skip`, an address stays due. After `.postpone`, it waits for a short delay.
        let due: [Address] = plan.takeDue(
            now: now, linked: linked, improving: improvable, bypassing: wan.bypassed,
            atMost: limits.dialsAtOnce
        ) { node in
            if isRevoked(node) { return .never }
            let site: String? = membership.site(of: node)
            if let site, site != ownSite {
                if membership.member(node).map(wan.isAllowed) == false { return .postpone }
                if wan.triesOtherCentres, membership.member(node)?.isCentral == true {
                    return .wanted
                }
                return wan.reliesOnGateway || linkedSites.contains(site) ? .skip : .wanted
            }
            return membership.isOverlayNeighbour(node) || (site == nil && hasFewLinks)
                ? .wanted : .postpone
        }
        for address in due {
            // Normally a dial is dropped if it reaches a server to which we already have a link. A
            // candidate seed may replace a WAN link, however, as the old address may be retired.
            var avoided: Set<NodeID> =
                seeds.candidates.contains(address)
                ? linked.filter { membership.site(of: $0) == ownSite } : linked
            if let node = plan.node(at: address), improvable[node] != nil { avoided.remove(node) }
            out.emit(.dial(address, avoiding: avoided))
        }
    }

    /// Dials one address now and then, in case our revocation has been withdrawn. A peer would tell
    /// us so by presenting a newer root document in the handshake.
    mutating func dialWhileRevoked(
        random: inout SeededGenerator, now: Instant, _ out: inout Output
    ) {
        guard let next = nextDialWhileRevoked else {
            return nextDialWhileRevoked = now.advanced(by: tuning.revokedDialDelay)
        }
        guard next <= now else { return }
        nextDialWhileRevoked = now.advanced(
            by: random.jittered(tuning.revokedDialInterval, by: 0.2))
        for address in plan.takeDue(now: now, linked: [], atMost: 1) {
            out.emit(.dial(address, avoiding: []))
        }
    }

    /// In a large site, each server links only with its neighbours on a few hash rings (the
    /// overlay). This closes one link outside the overlay. Only the end with the lower ID does so.
    func closeSurplusLink(
        links: LinkTable, membership: Membership, isBusy: (LinkID) -> Bool, now: Instant,
        _ out: inout Output
    ) {
        guard membership.isLargeSite,
            links.unordered.count(where: \.isSameSite) > MembershipSpecification.rings
        else { return }
        let surplus: [Link] = links.filter { link in
            guard link.isSameSite, own.node < link.node else { return false }
            let isOldEnough: Bool = now.since(link.since) > tuning.linkAgeMin
            return isOldEnough && !isBusy(link.id) && !membership.isOverlayNeighbour(link.node)
        }
        if let link = surplus.first { out.close(link, .notInOverlay) }
    }

    mutating func networkChanged(now: Instant) { plan.networkChanged(now: now) }

    mutating func handle(
        _ input: Input, links: LinkTable, membership: inout Membership, now: Instant,
        _ out: inout Output
    ) {
        switch input {
        case .dialFailed(let address, let failure):
            failed(address, with: failure, links: links, membership: &membership, now: now, &out)
        case .dialAvoided(let address, let node):
            plan.avoided(node, at: address, now: now)
            guard membership.member(node)?.isCentral == true else { return }
            confirmSeed(address, links: links, membership: membership, now: now, &out)
        case .mayDial(let allowed): networks = allowed
        case .listening(let hosts):
            addressExchange.update(hosts: hosts, port: membership.presence.port, links: links, &out)
        default: break
        }
    }

    // MARK: Results of dials

    /// Records that a dial met an acceptable server, whether or not its link stays.
    mutating func reached(
        _ peer: Certificate, from origin: LinkOrigin, links: LinkTable, membership: Membership,
        now: Instant, _ out: inout Output
    ) {
        guard let address = origin.dialled else { return }
        plan.linked(address, to: peer.node, now: now)
        plan.setCost(origin.cost, of: address)
        guard peer.ticket.isCentral else { return }
        confirmSeed(address, links: links, membership: membership, now: now, &out)
    }

    private mutating func failed(
        _ address: Address, with failure: DialFailure, links: LinkTable,
        membership: inout Membership, now: Instant, _ out: inout Output
    ) {
        if let node = plan.failed(address, failure, now: now) {
            membership.dialFailed(node, hostAnswered: !failure.cause.isNetworkFailure, now: now)
        }
        // If we are a central server and have dialled ourselves, the address is a working seed.
        guard failure.cause == .ownAddress, own.ticket.isCentral else { return }
        confirmSeed(address, links: links, membership: membership, now: now, &out)
    }

    /// Backs off from an address after a rejection, for example because its server is revoked.
    mutating func rejected(_ node: NodeID, origin: LinkOrigin, now: Instant) {
        let reason: String =
            own.isApproved
            ? "the server at this address was rejected" : "this server is waiting for approval"
        backOff(from: node, origin: origin, reason: reason, now: now)
    }

    /// Backs off from an address whose server belongs to another shard of the central site.
    mutating func referred(by node: NodeID, origin: LinkOrigin, now: Instant) {
        let reason = "the server at this address does not serve this site, and referred it on"
        backOff(from: node, origin: origin, reason: reason, now: now)
    }

    private mutating func backOff(
        from node: NodeID, origin: LinkOrigin, reason: String, now: Instant
    ) {
        guard let address = origin.dialled else { return }
        plan.recordNode(node, at: address)
        plan.failed(address, DialFailure(.certificateRefused, reason), now: now)
    }

    func linkUp(_ link: Link, _ out: inout Output) {
        if let address = link.origin.dialled { out.request(.saveAddress(link.node, address)) }
        addressExchange.announce(to: link, as: own, &out)
    }

    /// Plans to redial the peer at the addresses from which its beacons recently came.
    ///
    /// - Parameter isTicketShared: whether another server B has enrolled with our one-time ticket.
    ///   Peers that met B first close our links at once, so a short link counts as a failed dial.
    mutating func linkDown(_ link: Link, isTicketShared: Bool, now: Instant) {
        for beacon in beaconHistories[link.id]?.entries ?? []
        where now.since(beacon.at) < tuning.beaconAgeMax {
            plan.receiveBeacon(link.node, beacon.incarnation, at: beacon.address, now: now)
        }
        guard isTicketShared, let address = link.origin.dialled,
            now.since(link.since) < tuning.shortLink
        else { return }
        let reason = "another server joined with this server's ticket"
        plan.failed(address, DialFailure(.certificateRefused, reason), now: now)
    }

    mutating func remove(_ id: LinkID) { beaconHistories[id] = nil }

    // MARK: Sources of addresses

    enum BeaconResult: Equatable {
        case ignored
        /// The node has no link, and its address is scheduled.
        case scheduled
        /// A linked node is at a new address. Either it has moved and its link is dead, or the
        /// beacon is a replay. A ping tells which.
        case moved
    }

    mutating func receive(
        beacon: BeaconHistory.Entry, of node: NodeID, link: Link?, ownPort: UInt16,
        _ out: inout Output
    ) -> BeaconResult {
        // Anyone with the mesh's secret could otherwise make this server connect to other services.
        guard beacon.address.port >= limits.beaconPortMin || beacon.address.port == ownPort else {
            out.count(.beaconPortRefused)
            return .ignored
        }
        if link.map({ beacon.cost < $0.origin.cost }) ?? true {
            plan.receiveBeacon(node, beacon.incarnation, at: beacon.address, now: beacon.at)
            plan.setCost(beacon.cost, of: beacon.address)
        }
        guard let link else { return .scheduled }
        let isNew: Bool = beaconHistories[link.id, default: BeaconHistory()]
            .record(beacon, limit: limits.beaconAddresses)
        return isNew ? .moved : .ignored
    }

    mutating func restore(_ node: NodeID, at address: Address?, now: Instant) {
        if let address { plan.add(node, at: address, source: .remembered, now: now) }
    }

    mutating func addGossiped(
        _ node: NodeID, at address: Address, now: Instant, _ out: inout Output
    ) {
        guard isAllowed(gossiped: address) else { return out.count(.gossipedAddressRefused) }
        plan.add(node, at: address, source: .told, now: now)  // Learnt by gossip.
    }

    mutating func receive(
        _ addresses: [Address], of node: NodeID, on link: Link, links: inout LinkTable,
        membership: Membership, now: Instant, _ out: inout Output
    ) {
        if node == link.node { links.detectNAT(link, at: addresses) }
        for address in addressExchange.receive(
            addresses, of: node, on: link, links: links, membership: membership, &out)
        {
            addGossiped(node, at: address, now: now, &out)
            // DHCP may move an address between servers of this site. An address that is known to
            // belong to another site's server is not reassigned.
            let previousOwner: NodeID? = plan.known.first { $0.address == address }?.node
            let previousSite: String? = previousOwner.flatMap(membership.site)
            if let previousSite, previousSite != own.ticket.site { continue }
            plan.announced(node, at: address, now: now)
        }
    }

    /// Dials a member for the failure detector, or tells it that the member has no usable address.
    mutating func probe(_ node: NodeID, membership: inout Membership, now: Instant) {
        guard let address = membership.member(node)?.address, isAllowed(gossiped: address) else {
            return membership.dialFailed(node, hostAnswered: false, now: now)
        }
        plan.forceDial(node, at: address, now: now)
    }

    /// A false address could make every server dial a third party, or leak through a DNS lookup.
    private func isAllowed(gossiped address: Address) -> Bool {
        guard let networks, !plan.knows(address) else { return true }
        guard let host = IPAddress(address.bareHost) else { return false }
        return networks.contains { $0.contains(host) }
    }

    mutating func centresChanged(
        to centralServers: [Certificate], links: LinkTable, membership: Membership, now: Instant,
        _ out: inout Output
    ) {
        if links.fleet.seedChange != nil, seeds.isOnlyCentre != isOnlyCentralServer(membership) {
            adoptFleetSeeds(links: links, membership: membership, now: now)
            emitReceipt(for: links.fleet, &out)
        }
        // These addresses come from signed certificates, so the `networks` check does not apply.
        for server in centralServers where server.node != own.node {
            for address in server.ticket.shard?.addresses ?? [] {
                plan.add(server.node, at: address, source: .remembered, now: now)
                // The plan may still map this address to a node that `server` has replaced.
                plan.recordNode(server.node, at: address)
            }
        }
    }

    // MARK: Seeds

    mutating func fleetChanged(
        since previous: FleetState, links: LinkTable, membership: Membership, now: Instant,
        _ out: inout Output
    ) {
        if links.fleet.seedChange != previous.seedChange {
            adoptFleetSeeds(links: links, membership: membership, now: now)
        }
        emitReceipt(for: links.fleet, &out)
    }

    /// Whether we are the only central server. We then ignore the announced seeds. Each seed would
    /// lead to a removed server or back to us, and would be reported as down.
    private func isOnlyCentralServer(_ membership: Membership) -> Bool {
        own.ticket.isCentral && !membership.members.contains { $0.isCentral && !$0.isFormer }
    }

    private mutating func adoptFleetSeeds(links: LinkTable, membership: Membership, now: Instant) {
        seeds.isOnlyCentre = isOnlyCentralServer(membership)
        if !seeds.isOnlyCentre {
            seeds.announce(links.fleet.seeds)
            for link in links.unordered where link.isCentral {
                if let address = link.origin.dialled { _ = seeds.reachedCentre(at: address) }
            }
        }
        scheduleSeeds(links: links, membership: membership, now: now)
    }

    private mutating func confirmSeed(
        _ address: Address, links: LinkTable, membership: Membership, now: Instant,
        _ out: inout Output
    ) {
        guard seeds.reachedCentre(at: address) else { return }
        scheduleSeeds(links: links, membership: membership, now: now)
        emitReceipt(for: links.fleet, &out)
    }

    private mutating func scheduleSeeds(links: LinkTable, membership: Membership, now: Instant) {
        let linked: Set<Address> = Set(links.unordered.compactMap(\.origin.dialled))
        // Keep an old seed that leads to an edge server. Without multicast, we may have no other
        // address for that server.
        plan.setSeeds(seeds.active, testing: seeds.candidates.subtracting(linked), now: now) {
            membership.member($0)?.isCentral == false
        }
    }

    private func emitReceipt(for fleet: FleetState, _ out: inout Output) {
        // A central server may be unable to dial its own public address, and has no need to.
        let isWaiting: Bool = !seeds.candidates.isEmpty && !own.ticket.isCentral
        let receipt = FleetReceipt(fleet, site: own.ticket.site, keepsPreviousSeeds: isWaiting)
        out.emit(.saveFleetReceipt(receipt, seeds))
    }
}
