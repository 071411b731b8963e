// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshDiscovery
internal import MeshLink
internal import MeshMembership
internal import MeshTrust

/// Keeps each site linked to the shard of the centre that serves it.
///
/// A shard is a set of central servers that store the data of one range of sites. The servers of a
/// shard share a site name, which identifies the shard. A site may dial the wrong shard, or a
/// server that is leaving (*draining*). The answer is then a *referral*, which lists the
/// certificates of the servers to dial instead.
struct ShardTopology {
    /// A site with no uplink asks each central server in turn for a referral, for this long.
    private static let referralPeriod: Duration = .seconds(5)

    /// The newest certificate of each known central server, this one included.
    private(set) var centralServers: [NodeID: Certificate] = [:]
    private(set) var map: ShardMap = ShardMap([:], isMember: { _ in false })
    private let own: Certificate

    init(own: Certificate) {
        self.own = own
        guard own.ticket.isCentral else { return }
        centralServers[own.node] = own
        map = ShardMap(centralServers.mapValues(\.ticket), isMember: { _ in true })
    }

    /// The central servers that may hold this site; none if this server is central itself.
    var servingOwnSite: [Certificate] { own.ticket.isCentral ? [] : serving(own.ticket.site) }

    /// The oldest shard's servers come first.
    private func serving(_ site: String) -> [Certificate] {
        map.shards.filter { $0.range.contains(site: site) }.flatMap(\.servers)
            .compactMap { centralServers[$0] }
    }

    mutating func admit(_ certificate: Certificate) {
        guard certificate.ticket.isCentral else { return }
        let knownSerial: [UInt8] = centralServers[certificate.node]?.ticket.serial ?? []
        if knownSerial.lexicographicallyPrecedes(certificate.ticket.serial) {
            centralServers[certificate.node] = certificate
        }
    }

    /// Rebuilds the map if a member that has changed is central.
    ///
    /// - Returns: the central servers that are members, or nil if the map was left alone.
    mutating func memberChanged(_ node: NodeID, membership: inout Membership) -> [Certificate]? {
        guard centralServers[node] != nil else { return nil }
        let members = centralServers.filter {
            $0.key == own.node || membership.member($0.key)?.isFormer == false
        }
        map = ShardMap(centralServers.mapValues(\.ticket), isMember: { members[$0] != nil })
        membership.isCentreSharded = map.isSharded
        return members.values.sorted { $0.node < $1.node }
    }

    /// Refuses a connection between a site and a central server that does not serve it, and
    /// returns whether it did.
    func referIfMisplaced(
        _ id: LinkID, peer: Certificate, isDraining: Bool, enrolment: inout Enrolment, now: Instant,
        _ out: inout Output
    ) -> Bool {
        let (ours, theirs) = (own.ticket, peer.ticket)
        guard ours.site != theirs.site, ours.isCentral != theirs.isCentral else { return false }
        if ours.isCentral {
            if ours.serves(site: theirs.site), !isDraining { return false }
            refer(id, site: theirs.site, &out)
            out.reject(id, peer: peer, .otherShard)
        } else {
            if theirs.serves(site: ours.site) { return false }
            out.request(.saveCertificate(id, peer.encoded))
            // The referral follows on this connection.
            enrolment.listen(on: id, to: peer, now: now, &out)
        }
        return true
    }

    func refer(_ id: LinkID, site: String, _ out: inout Output) {
        out.count(.linkReferred)
        let others: [Certificate] = serving(site).filter { $0.node != own.node }
        out.send(.referral(others.prefix(LinkMessage.referralsMax).map(\.encoded)), to: id)
    }

    /// Closes the connection. The store verifies each certificate, whose server becomes a member.
    static func follow(referral certificates: [[UInt8]], on id: LinkID, _ out: inout Output) {
        out.emit(.close(id, reason: .otherShard))
        for certificate in certificates { out.request(.saveCertificate(id, certificate)) }
    }

    /// Keeps only the link to the oldest shard while several serve this site. A new shard then
    /// copies the site's data from the old one, and not over the site's WAN link.
    func closeSurplusLinks(_ links: LinkTable, _ out: inout Output) {
        guard map.isSharded, !own.ticket.isCentral else { return }
        let linked: Set<String> = Self.linkedShards(links)
        guard linked.count > 1,
            let oldestShard = map.shards.first(where: { linked.contains($0.site) })?.site
        else { return }
        for link in links.filter({ $0.site != oldestShard && linked.contains($0.site) }) {
            out.close(link, .otherShard)
        }
    }

    /// Decides which servers of other sites may be dialled. `triesOtherCentres` means that the link
    /// to the centre has stalled.
    func dialPolicy(
        links: LinkTable, plan: DialPlan, reliesOnGateway: Bool, isDraining: Bool,
        triesOtherCentres: Bool, now: Instant
    ) -> Dialler.WANPolicy {
        var policy = Dialler.WANPolicy(
            reliesOnGateway: reliesOnGateway, triesOtherCentres: triesOtherCentres)
        policy.isAllowed = dialFilter(
            links: links, plan: plan, isDraining: isDraining, triesOtherCentres: triesOtherCentres,
            now: now)
        guard !reliesOnGateway, !servingOwnSite.isEmpty else { return policy }
        let linked: [NodeID] = links.unordered.filter { $0.isCentral && !$0.isCarried }.map(\.node)
        if linked.isEmpty {
            // Avoid the central servers that have left the mesh. We still dial their bootstrap
            // addresses, because such an address may now be the only route to a remaining server.
            policy.bypassed = Set(centralServers.keys).subtracting(map.shards.flatMap(\.servers))
        } else if triesOtherCentres {
            policy.bypassed = Set(linked)
        }
        return policy
    }

    private func dialFilter(
        links: LinkTable, plan: DialPlan, isDraining: Bool, triesOtherCentres: Bool, now: Instant
    ) -> (Member) -> Bool {
        let (map, ownSite) = (map, own.ticket.site)
        guard map.isSharded else { return { _ in true } }
        if own.ticket.isCentral {
            return { member in
                if member.isCentral { return member.state != .left }
                return !isDraining && map.ownedRange(of: member.site).owner == ownSite
            }
        }
        let linked: Set<String> = Self.linkedShards(links)
        guard linked.isEmpty else {
            return { !$0.isCentral || (triesOtherCentres && linked.contains($0.site)) }
        }
        var dialable: Set<NodeID> = Set(serving(ownSite).map(\.node))
        dialable.formUnion(plan.known.filter { $0.source == .seed }.compactMap(\.node))
        // This site's shard may have split while the site was offline, so ask for a referral.
        let servers: [NodeID] = map.shards.flatMap(\.servers)
        let period = Int(clamping: now.nanoseconds / Self.referralPeriod.nanoseconds)
        let turn: Int = (abs(period) + Int(SiteRange.slot(of: ownSite))) % servers.count
        dialable.insert(servers[turn])
        return { [dialable] in !$0.isCentral || dialable.contains($0.node) }
    }

    private static func linkedShards(_ links: LinkTable) -> Set<String> {
        Set(links.unordered.filter { $0.isCentral && !$0.isSameSite && !$0.isCarried }.map(\.site))
    }
}
