// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshMembership
internal import MeshTrust

/// Decides who belongs to the mesh and under which name, from certificates and revocations.
///
/// A node joins with an enrolment *ticket*, which admits one node under one server name. A newer
/// ticket for that name replaces the node, which is then *retired*. An operator can also revoke a
/// node or its ticket. The article `TrustDocuments` has the rules.
///
/// `Membership` detects which of the members are alive.
struct Roster {
    private(set) var names: NameHolders = NameHolders()
    /// The encoded revocation of each revoked node, which is sent to that node when it connects.
    private(set) var revocations: [NodeID: [UInt8]] = [:]
    private let own: Certificate
    private let revocationsPerLink: Int
    private var tickets: TicketUses = TicketUses()
    /// The members whose departure is on disk.
    private var departed: Set<NodeID> = []
    /// The replaced members that have regained their names, and have not been heard since. They are
    /// on disk too, because the certificates and revocations do not show whether such a host runs.
    private var silent: Set<NodeID> = []

    init(own: Certificate, limits: EngineLimits) {
        self.own = own
        revocationsPerLink = limits.revocationsPerLink
        _ = names.claim(own)
        _ = tickets.claim(own)
    }

    var isSelfRevoked: Bool { revocation(of: own) != nil }

    var reusedTickets: [TicketReuse] {
        tickets.reusedTickets.sorted { $0.key < $1.key }.map(\.value)
    }

    var isOwnTicketShared: Bool {
        tickets.reusedTickets.values.contains { $0.first.node == own.node }
    }

    func isRevoked(_ node: NodeID) -> Bool { revocations[node] != nil }

    private func revocation(of certificate: Certificate) -> [UInt8]? {
        revocations[certificate.node] ?? tickets.revocation(of: certificate.ticket)?.encoded
    }

    /// Rejects a connection if either end is revoked, and returns whether it did. The peer is sent
    /// the revocation, because otherwise the peer would keep dialling.
    func rejectIfRevoked(_ id: LinkID, peer: Certificate, _ out: inout Output) -> Bool {
        guard let document = revocation(of: own) ?? revocation(of: peer) else { return false }
        if !isSelfRevoked { out.count(.linkRevoked) }
        out.send(.revocation(document), to: id)
        out.reject(id, peer: peer, isSelfRevoked ? .selfRevoked : .peerRevoked)
        return true
    }

    /// Rejects a peer whose ticket another node used first, and returns whether it did.
    mutating func rejectIfTicketUsed(_ id: LinkID, peer: Certificate, _ out: inout Output) -> Bool {
        let wasReuseKnown: Bool = tickets.reusedTickets[peer.node] != nil
        guard case .alreadyUsed(let firstUser) = recordTicketUse(peer, &out) else { return false }
        out.count(.linkTicketUsed)
        // An operator needs the stored certificate to revoke it.
        if !wasReuseKnown, tickets.reusedTickets[peer.node] != nil {
            out.request(.saveCertificate(id, peer.encoded))
        }
        // The first user's certificate is the proof.
        out.send(.certificate(firstUser.encoded), to: id)
        out.reject(id, peer: peer, .ticketUsed)
        return true
    }

    /// Sends a peer of another site the revocations of that site's servers. A stolen server that
    /// acts as the gateway there would not pass them on.
    func sendRevocations(to link: Link, membership: Membership, _ out: inout Output) {
        guard !link.isSameSite else { return }
        let servers: [NodeID] = membership.nodes(ofSite: link.site).sorted()
        for document in servers.compactMap({ revocations[$0] }).prefix(revocationsPerLink) {
            out.send(.revocation(document), to: link.id)
        }
    }

    mutating func restoreEarlierTickets(of stored: KnownNode, _ out: inout Output) {
        guard !isRevoked(stored.certificate.node) else { return }
        for certificate in stored.earlier { _ = recordTicketUse(certificate, &out) }
    }

    /// Restores that a member has left, or was silent when it regained its name.
    mutating func restoreAbsence(
        of stored: KnownNode, in membership: inout Membership, now: Instant
    ) {
        membership.restoreDeparture(of: stored, now: now)
        guard let bytes = stored.silence else { return }
        let node: NodeID = stored.certificate.node
        silent.insert(node)
        guard names.hasName(node) else { return }
        var reader = WireReader(bytes)
        membership.retire(node, last: try? Presence(from: &reader), now: now)
        membership.reinstate(node, now: now)
    }

    /// Makes the holder of a verified certificate a member. Call `assignName` next.
    ///
    /// - Returns: false if another node used the ticket first.
    mutating func admit(
        _ certificate: Certificate, to membership: inout Membership, now: Instant,
        _ out: inout Output
    ) -> Bool {
        let (node, ticket) = (certificate.node, certificate.ticket)
        // A revoked node claims no ticket, so that it cannot lock out the rightful holder.
        guard isRevoked(node) || recordTicketUse(certificate, &out) == .firstUse else {
            return false
        }
        // A node whose old ticket was revoked may rejoin with a newer, valid ticket.
        if revocation(of: certificate) == nil, names.isNewerThanKnownTicket(certificate) {
            membership.forgetRevoked(node)
        }
        // Sites are hashed to slots, and each shard of the centre serves a range of slots.
        let slots = Member.ShardSlots(
            ownSite: SiteRange.slot(of: ticket.site), servedSites: ticket.servedRange?.slots)
        membership.admit(
            node, site: ticket.site, isCentral: ticket.isCentral, slots: slots, now: now)
        return true
    }

    /// Gives a name to the member with the newest ticket for it, and retires the other claimant.
    mutating func assignName(
        _ certificate: Certificate, in membership: inout Membership, now: Instant
    ) {
        let (node, ticket) = (certificate.node, certificate.ticket)
        if isRevoked(node) { return membership.revoke(node, now: now) }
        // An identity without read grants only signs records migrated from an older schema. No
        // server runs with it.
        guard ticket.grants.contains(where: { $0.verb == .read }) else {
            return membership.retire(node, now: now)
        }
        let isTicketRevoked: Bool = tickets.revocation(of: ticket) != nil
        let change: NameHolders.Change = names.claim(certificate, isCancelled: isTicketRevoked)
        if let displaced = change.displaced { membership.retire(displaced, now: now) }
        if let reinstated = change.reinstated { membership.reinstate(reinstated, now: now) }
        if names.hasName(node) { membership.reinstate(node, now: now) }
        if isTicketRevoked, !names.isNewestTicket(of: node, absentFrom: [ticket.serial]) {
            membership.revoke(node, now: now)
        }
    }

    /// Logs a member's new state. A departure is stored, so that the member stays gone across
    /// restarts of this server until it announces itself again.
    mutating func memberChanged(
        _ node: NodeID, to state: Member.State, presence: Presence?, _ out: inout Output
    ) {
        out.emit(.log(.member(node, name: names.name(of: node), state), nil))
        if state == .away { out.count(.memberAway) }
        if state != .left, silent.remove(node) != nil { out.request(.saveSilence(node, nil)) }
        if state == .left, presence?.status == .left {
            departed.insert(node)
            out.request(.saveDeparture(node, presence?.encoded))
        } else if departed.remove(node) != nil {
            out.request(.saveDeparture(node, nil))  // Deletes the stored departure.
        }
    }

    private mutating func recordTicketUse(
        _ certificate: Certificate, _ out: inout Output
    ) -> TicketUses.Claim {
        let (claim, isNew) = tickets.claim(certificate)
        if isNew, let reuse = tickets.reusedTickets[certificate.node] {
            out.count(.ticketUsedTwice)
            out.emit(.log(.ticketUsedTwice(reuse), nil))
        }
        return claim
    }

    /// Expels the nodes that a durable revocation names, directly or by their tickets.
    mutating func apply(
        _ revocation: Revocation, links: LinkTable, membership: inout Membership, now: Instant,
        _ out: inout Output
    ) {
        let wasSelfRevoked: Bool = isSelfRevoked
        if !isRevoked(revocation.node) {
            revocations[revocation.node] = revocation.encoded
            out.count(.memberRevoked)
            tickets.freeTickets(revocation.node)
            expel(revocation.node, by: revocation, links: links, from: &membership, now: now, &out)
        }
        // A node stays a member if it has a newer enrolment ticket than the revoked ones.
        for node in tickets.revoke(revocation).sorted()
        where !names.isNewestTicket(of: node, absentFrom: revocation.serials) {
            expel(node, by: revocation, links: links, from: &membership, now: now, &out)
        }
        guard isSelfRevoked, !wasSelfRevoked else { return }
        out.emit(.log(.revoked(revocation.reason), nil))
        // Neighbours must not see this server as alive, or they might elect it as their gateway.
        membership.stopDatagrams()
        for link in links.sorted {
            out.send(.revocation(revocation.encoded), to: link.id)
            out.close(link, .selfRevoked)
        }
    }

    private mutating func expel(
        _ node: NodeID, by revocation: Revocation, links: LinkTable,
        from membership: inout Membership, now: Instant, _ out: inout Output
    ) {
        if let reinstated = names.freeName(node) {
            membership.reinstate(reinstated, now: now)
            if let member = membership.member(reinstated), member.state == .left {
                silent.insert(reinstated)
                out.request(.saveSilence(reinstated, member.presence?.encoded ?? []))
            }
        }
        guard node != own.node else { return }
        membership.revoke(node, now: now)
        guard let link = links.link(to: node) else { return }
        out.count(.linkRevoked)
        out.send(.revocation(revocation.encoded), to: link.id)
        out.emit(.close(link.id, reason: .peerRevoked))
    }
}
