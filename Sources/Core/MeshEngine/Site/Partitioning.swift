// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshDiscovery
internal import MeshLink
internal import MeshMembership
internal import MeshReplication
package import MeshTrust

/// The known central servers, and the partitions that they form.
struct Centres {
    /// The newest certificate of each, this server's included.
    private(set) var certificates: [NodeID: Certificate] = [:]
    private(set) var map = PartitionMap([:]) { _ in false }

    init(own: Certificate) {
        guard own.ticket.isCentral else { return }
        certificates[own.node] = own
        rebuild { _ in true }
    }

    mutating func add(_ card: Certificate) {
        let known = certificates[card.node]?.ticket.serial ?? []
        if known.lexicographicallyPrecedes(card.ticket.serial) { certificates[card.node] = card }
    }

    mutating func rebuild(isMember: (NodeID) -> Bool) {
        map = PartitionMap(certificates.mapValues(\.ticket), isMember: isMember)
    }

    /// The members that may hold a site, those of the oldest partition first.
    func serving(_ site: String) -> [Certificate] {
        map.partitions.filter { $0.range.contains(site: site) }.flatMap(\.servers)
            .compactMap { certificates[$0] }
    }
}

/// Keeps each site linked to one partition, and refers it there from any other.
extension Engine {
    /// How long a site without a centre asks one other partition before it asks the next.
    private static let referrerTurn = Duration.seconds(5)

    /// The partitions, as far as this server knows them.
    package var partitions: PartitionMap { centres.map }

    /// Follows the arrival or departure of a central server.
    mutating func updatePartitions(after node: NodeID, _ now: Instant) {
        guard centres.certificates[node] != nil else { return }
        let members = Set(centres.certificates.keys.filter { isMember($0) })
        centres.rebuild(isMember: members.contains)
        membership.isPartitioned = centres.map.isPartitioned
        reviewSeeds(now)
        // The enrol key signed these addresses, so `mesh.networks` need not allow them.
        for member in members.sorted() where member != own.node {
            for address in centres.certificates[member]?.ticket.partition?.addresses ?? [] {
                dials.tell(member, at: address, rung: .remembered, now: now)
                // A replacement has the address of a former member.
                dials.met(member, at: address)
            }
        }
    }

    private func isMember(_ node: NodeID) -> Bool {
        node == own.node
            || membership.member(node).map { $0.state != .left && $0.state != .revoked } == true
    }

    // MARK: Referrals

    /// Turns away a new link between a site and a central server that does not serve it.
    ///
    /// - Returns: whether the link may stand.
    mutating func isSamePartition(
        _ id: LinkID, _ card: Certificate, origin: LinkOrigin, now: Instant
    ) -> Bool {
        let (ours, theirs) = (own.ticket, card.ticket)
        guard ours.site != theirs.site, ours.isCentral != theirs.isCentral else { return true }
        if ours.isCentral {
            if ours.serves(site: theirs.site), !leaving.isDraining { return true }
            refer(id, site: theirs.site)
            turnAway(id, card, reason: .otherPartition)
        } else {
            if theirs.serves(site: ours.site) { return true }
            emit(.keep(id, card.encoded))
            // The referral follows on this connection.
            listen(on: id, to: card, now)
        }
        postpone(origin, to: card.node, now)
        return false
    }

    private mutating func refer(_ id: LinkID, site: String) {
        counters.add(.linkReferred)
        let others = centres.serving(site).filter { $0.node != own.node }
        send(id, .referral(others.prefix(LinkMessage.referralsMax).map(\.encoded)))
    }

    private mutating func postpone(_ origin: LinkOrigin, to node: NodeID, _ now: Instant) {
        guard let address = origin.dialled else { return }
        dials.met(node, at: address)
        let reason = "the server at this address does not serve this site, and referred it on"
        dials.failed(address, DialFailure(.certificateRefused, reason), now: now)
    }

    /// Ends the connection, and has the certificates verified, which makes their servers members.
    mutating func receive(_ id: LinkID, referral certificates: [[UInt8]], _ now: Instant) {
        if let link = links[id] {
            guard link.peer.certificate.ticket.isCentral else {
                return counters.add(.messageUnknown)
            }
            linkDown(id, .otherPartition, now: now)
            postpone(link.origin, to: link.node, now)
        }
        calls[id] = nil
        emit(.close(id, reason: .otherPartition))
        for certificate in certificates { emit(.keep(id, certificate)) }
    }

    /// Sends all sites to other central servers, so that this one confirms no further record.
    mutating func drain(_ now: Instant) {
        leaving.drain()
        for (id, link) in links.sorted(by: { $0.key < $1.key }) {
            if link.site == own.ticket.site || link.peer.certificate.ticket.isCentral {
                send(id, .leaving(true))
                queue(id, losersOf.sorted().map { .losers(of: $0) })
                wantSync(id)
                pump(id)
            } else {
                refer(id, site: link.site)
                emit(.close(id, reason: .otherPartition))
                linkDown(id, .otherPartition, now: now)
            }
        }
    }

    // MARK: Dialling

    /// The central sites that this server is linked with.
    private var linkedCentres: Set<String> {
        Set(links.values.filter(\.peer.certificate.ticket.isCentral).map(\.site))
    }

    /// While ranges overlap a site keeps the oldest partition. The new one then fills from that,
    /// and not over the site's WAN link.
    mutating func keepOnePartition() {
        guard centres.map.isPartitioned, !own.ticket.isCentral else { return }
        let linked = linkedCentres.subtracting([own.ticket.site])
        guard linked.count > 1,
            let kept = centres.map.partitions.first(where: { linked.contains($0.site) })?.site
        else { return }
        for (id, link) in links.sorted(by: { $0.key < $1.key })
        where link.site != kept && linked.contains(link.site) {
            close(id, .otherPartition)
        }
    }

    /// Returns a test of whether partitions allow a dial to a member of another site.
    func partitionFilter(_ now: Instant) -> (Member) -> Bool {
        let (map, home) = (centres.map, own.ticket.site)
        guard map.isPartitioned else { return { _ in true } }
        if own.ticket.isCentral {
            let isDraining = leaving.isDraining
            return { member in
                if member.isCentral { return member.state != .left }
                return !isDraining && map.share(of: member.site).owner == home
            }
        }
        let linked: Set<String> = linkedCentres.subtracting([home])
        guard linked.isEmpty else {
            let isSearching: Bool = gateway.monitor.isSearching
            return { !$0.isCentral || (isSearching && linked.contains($0.site)) }
        }
        var wanted = Set(centres.serving(home).map(\.node))
        wanted.formUnion(dials.known.filter { $0.rung == .seed }.compactMap(\.node))
        // Its partition may have been split while this site was offline.
        let all = map.partitions.flatMap(\.servers)
        let turn = Int(clamping: now.nanoseconds / Self.referrerTurn.nanoseconds)
        wanted.insert(all[(abs(turn) + Int(SiteRange.slot(of: home))) % all.count])
        return { [wanted] in !$0.isCentral || wanted.contains($0.node) }
    }
}
