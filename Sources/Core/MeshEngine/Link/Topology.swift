// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshDiscovery
internal import MeshMembership
internal import MeshTrust

/// Decides which links this server has, and over which paths. It joins the components that dial,
/// that leave the WAN to the gateway, that pick a shard of the centre and that pick a carrier.
struct Topology {
    var dialler: Dialler
    var gateway: GatewayRole = GatewayRole()
    var shards: ShardTopology
    var tunnels: Tunnels
    private(set) var fillSource: FillSource
    private var carriers: CarrierChoice = CarrierChoice()

    init(
        own: Certificate, seeds: SeedSelection, plan: DialPlan, limits: EngineLimits,
        tuning: EngineTuning
    ) {
        dialler = Dialler(own: own, plan: plan, seeds: seeds, limits: limits, tuning: tuning)
        shards = ShardTopology(own: own)
        tunnels = Tunnels(carriesOthers: tuning.carriesOthers)
        fillSource = FillSource(isNeeded: tuning.startsUnfilled && !own.ticket.isCentral)
    }

    var plan: DialPlan { dialler.plan }

    /// Gossips the state of this server's uplink, unless that is held back.
    mutating func announce(
        _ links: LinkTable, _ keepAlive: KeepAlive, to membership: inout Membership, now: Instant
    ) {
        if fillSource.phase == .searching, links.unordered.contains(where: fillSource.holdsBack) {
            return
        }
        gateway.announce(links, keepAlive, to: &membership, plan: plan, now: now)
    }

    /// Returns the links that may now begin their first round.
    mutating func chooseFillSource(
        links: LinkTable, keepAlive: KeepAlive, credentials: CredentialExchange,
        replicator: Replicator, membership: inout Membership, now: Instant
    ) -> [Link] {
        let before: FillSource = fillSource
        fillSource.update(
            links: links, keepAlive: keepAlive, membership: membership, now: now,
            awaitsCertificates: credentials.awaitsCertificates,
            hasFinishedRound: replicator.isIdleAfterRound)
        guard fillSource.phase != before.phase else { return [] }
        gateway.isStandingBack = fillSource.phase == .fillingFromNeighbour
        announce(links, keepAlive, to: &membership, now: now)
        return links.filter(before.holdsBack)
    }

    mutating func maintainUplink(
        links: LinkTable, keepAlive: KeepAlive, membership: inout Membership, now: Instant,
        _ out: inout Output
    ) {
        announce(links, keepAlive, to: &membership, now: now)
        shards.closeSurplusLinks(links, &out)
        carriers.tick(
            &tunnels, links: links, keepAlive: keepAlive, membership: membership, now: now, &out)
    }

    mutating func dial(
        reliesOnGateway: Bool, isDraining: Bool, links: LinkTable, membership: Membership,
        roster: Roster, now: Instant, _ out: inout Output
    ) {
        let wan: Dialler.WANPolicy = shards.dialPolicy(
            links: links, plan: plan, reliesOnGateway: reliesOnGateway, isDraining: isDraining,
            triesOtherCentres: gateway.triesOtherCentres, now: now)
        dialler.dial(
            wan, links: links, membership: membership, isRevoked: { roster.isRevoked($0) },
            now: now, &out)
    }

    /// Decides whether a trusted peer's connection fits the topology, and closes it if it does not.
    mutating func admit(
        _ id: LinkID, peer: Certificate, origin: LinkOrigin, isDraining: Bool,
        links: inout LinkTable, keepAlive: inout KeepAlive, membership: Membership,
        enrolment: inout Enrolment, now: Instant, _ out: inout Output
    ) -> LinkTable.Admission {
        // A carrier could answer a tunnel itself, or join it to any other server.
        if origin.carrier != nil, peer.ticket.isCentral != origin.isOutgoing {
            out.reject(id, peer: peer, .misdirected)
            return .rejected
        }
        // A carrier could also delay a handshake, to displace the direct link that has followed it.
        if origin.carrier != nil, let old = links.link(to: peer.node), !old.isCarried,
            !keepAlive.isOverdue(old.id, now: now)
        {
            keepAlive.expedite(old.id, now: now)
            out.reject(id, peer: peer, .duplicateLink)
            return .rejected
        }
        if shards.referIfMisplaced(
            id, peer: peer, isDraining: isDraining, enrolment: &enrolment, now: now, &out)
        {
            dialler.referred(by: peer.node, origin: origin, now: now)
            return .rejected
        }
        dialler.reached(peer, from: origin, links: links, membership: membership, now: now, &out)
        return links.makeRoom(for: id, peer: peer, origin: origin, &out)
    }

    mutating func follow(referral: [[UInt8]], on link: Link, now: Instant, _ out: inout Output) {
        dialler.referred(by: link.node, origin: link.origin, now: now)
        ShardTopology.follow(referral: referral, on: link.id, &out)
    }

    mutating func remove(_ id: LinkID, _ out: inout Output) {
        dialler.remove(id)
        carriers.remove(id)
        tunnels.remove(id, &out)
    }

    mutating func memberChanged(
        _ node: NodeID, in membership: inout Membership, links: LinkTable, now: Instant,
        _ out: inout Output
    ) {
        guard let members = shards.memberChanged(node, membership: &membership) else { return }
        dialler.centresChanged(to: members, links: links, membership: membership, now: now, &out)
    }
}
