// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshDiscovery
internal import MeshLink
internal import MeshMembership
internal import MeshTrust

/// Keeps each site linked to the shard of the centre that serves it.
///
/// A shard (in tickets, a `partition`) is the central servers that store one range of sites. Any
/// other shard answers a site with a *referral*, the certificates of the servers to dial instead.
struct Partitions {
    /// A site without a centre asks each central server in turn for a referral, for this long.
    private static let referrerTurn: Duration = .seconds(5)

    /// The newest certificate of each known central server, this one included.
    private(set) var centres: [NodeID: Certificate] = [:]
    private(set) var map: PartitionMap = PartitionMap([:]) { _ in false }
    private let own: Certificate

    init(own: Certificate) {
        self.own = own
        guard own.ticket.isCentral else { return }
        centres[own.node] = own
        map = PartitionMap(centres.mapValues(\.ticket)) { _ in true }
    }

    /// The central servers that may hold this site; none if this server is central itself.
    var upstream: [Certificate] { own.ticket.isCentral ? [] : serving(own.ticket.site) }

    /// The oldest shard's servers come first.
    private func serving(_ site: String) -> [Certificate] {
        map.partitions.filter { $0.range.contains(site: site) }.flatMap(\.servers)
            .compactMap { centres[$0] }
    }

    mutating func admit(_ certificate: Certificate) {
        guard certificate.ticket.isCentral else { return }
        let known: [UInt8] = centres[certificate.node]?.ticket.serial ?? []
        if known.lexicographicallyPrecedes(certificate.ticket.serial) {
            centres[certificate.node] = certificate
        }
    }

    /// Rebuilds the map if a member that has changed is central.
    ///
    /// - Returns: the central servers that are members, or nil if the map was left alone.
    mutating func memberChanged(_ node: NodeID, membership: inout Membership) -> [Certificate]? {
        guard centres[node] != nil else { return nil }
        let members = centres.filter {
            $0.key == own.node || membership.member($0.key)?.isFormer == false
        }
        map = PartitionMap(centres.mapValues(\.ticket)) { members[$0] != nil }
        membership.isPartitioned = map.isPartitioned
        return members.values.sorted { $0.node < $1.node }
    }

    // MARK: Referrals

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
            out.reject(id, peer: peer, .otherPartition)
        } else {
            if theirs.serves(site: ours.site) { return false }
            out.request(.saveCertificate(id, peer.encoded))
            // The referral follows on this connection.
            enrolment.listen(on: id, to: peer, now: now, &out)
        }
        return true
    }

    /// Sends the certificates of the other central servers that serve a site.
    func refer(_ id: LinkID, site: String, _ out: inout Output) {
        out.count(.linkReferred)
        let others: [Certificate] = serving(site).filter { $0.node != own.node }
        out.send(.referral(others.prefix(LinkMessage.referralsMax).map(\.encoded)), to: id)
    }

    /// Ends the connection, and has the certificates verified, which makes their servers members.
    static func follow(referral certificates: [[UInt8]], on id: LinkID, _ out: inout Output) {
        out.emit(.close(id, reason: .otherPartition))
        for certificate in certificates { out.request(.saveCertificate(id, certificate)) }
    }

    // MARK: Choosing links

    /// Keeps only the link to the oldest shard while several serve this site. A new shard then
    /// copies the site's data from the old one, and not over the site's WAN link.
    func closeSurplusLinks(_ links: LinkTable, _ out: inout Output) {
        guard map.isPartitioned, !own.ticket.isCentral else { return }
        let linked: Set<String> = Self.linkedCentralSites(links)
        guard linked.count > 1,
            let kept = map.partitions.first(where: { linked.contains($0.site) })?.site
        else { return }
        for link in links.sorted(where: { $0.site != kept && linked.contains($0.site) }) {
            out.close(link, .otherPartition)
        }
    }

    /// Decides which servers of other sites may be dialled. `triesOtherCentres` means that the link
    /// to the centre has stalled.
    func dialPolicy(
        links: LinkTable, plan: DialPlan, reliesOnGateway: Bool, isDraining: Bool,
        isSearching: Bool,
        now: Instant
    ) -> Dialler.WANPolicy {
        var policy = Dialler.WANPolicy(reliesOnGateway: reliesOnGateway, isSearching: isSearching)
        policy.isAllowed = dialFilter(
            links: links, plan: plan, isDraining: isDraining, isSearching: isSearching, now: now)
        guard !reliesOnGateway, !upstream.isEmpty else { return policy }
        let linked: [NodeID] = links.unordered.filter(\.isCentral).map(\.node)
        if linked.isEmpty {
            // Bypass former central servers: a seed address that last led to a revoked server may
            // be the only route to the remaining servers.
            policy.bypassed = Set(centres.keys).subtracting(map.partitions.flatMap(\.servers))
        } else if isSearching {
            policy.bypassed = Set(linked)
        }
        return policy
    }

    /// Returns a test of whether shards allow a dial to a member of another site.
    private func dialFilter(
        links: LinkTable, plan: DialPlan, isDraining: Bool, isSearching: Bool, now: Instant
    ) -> (Member) -> Bool {
        let (map, home) = (map, own.ticket.site)
        guard map.isPartitioned else { return { _ in true } }
        if own.ticket.isCentral {
            return { member in
                if member.isCentral { return member.state != .left }
                return !isDraining && map.share(of: member.site).owner == home
            }
        }
        let linked: Set<String> = Self.linkedCentralSites(links)
        guard linked.isEmpty else {
            return { !$0.isCentral || (isSearching && linked.contains($0.site)) }
        }
        var wanted: Set<NodeID> = Set(serving(home).map(\.node))
        wanted.formUnion(plan.known.filter { $0.source == .seed }.compactMap(\.node))
        // This site's shard may have split while the site was offline, so ask for a referral.
        let all: [NodeID] = map.partitions.flatMap(\.servers)
        let turn = Int(clamping: now.nanoseconds / Self.referrerTurn.nanoseconds)
        wanted.insert(all[(abs(turn) + Int(SiteRange.slot(of: home))) % all.count])
        return { [wanted] in !$0.isCentral || wanted.contains($0.node) }
    }

    private static func linkedCentralSites(_ links: LinkTable) -> Set<String> {
        Set(links.unordered.filter { $0.isCentral && !$0.isSameSite }.map(\.site))
    }
}
