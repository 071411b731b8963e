// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshMembership
internal import MeshReplication
internal import MeshTrust

/// Routes events to the protocols that show what a peer has on its disk.
///
/// A barrier works for any state of a scope. An acknowledgement of one commit is the fast path of a
/// fresh write.
struct AckExchange {
    var requester: Acknowledger
    var responder: AckResponder
    var mutual: MutualBarriers = MutualBarriers()
    private var probes: ProbeResponder
    private let node: NodeID

    init(own: Certificate, identity: Membership.Identity, seed: UInt64) {
        node = own.node
        requester = Acknowledger(own: own, mesh: identity.mesh, seed: seed)
        responder = AckResponder(identity: identity)
        probes = ProbeResponder(identity: identity)
    }

    mutating func remove(_ id: LinkID) {
        requester.remove(id)
        responder.linkDown(id)
        probes.remove(id)
        mutual.remove(id)
    }

    mutating func handle(
        _ input: Input, links: LinkTable, isDeparting: Bool, now: Instant, _ out: inout Output
    ) {
        switch input {
        case .acknowledge(let write): requester.wait(for: write, links: links, now: now, &out)
        case .commitFound(let id, let log, let sequence, let result):
            responder.commitFound(
                result, at: sequence, of: log, for: id, isDeparting: isDeparting, &out)
        case .pageRead(let id, let page): requester.barriers.didRead(page, for: id, now: now, &out)
        case .listingChecked(let id, let listing, let check):
            guard let link = links[id] else { return }
            probes.didCheck(listing, result: isDeparting ? nil : check, on: link, &out)
        case .syncWith(let peers, let since):
            for link in peers.compactMap({ links.link(to: $0) }) {
                mutual.request(on: link, since: since, now: now)
            }
        default: assertionFailure("the engine routes other inputs elsewhere")
        }
    }

    /// Call this after every input, once the other components have taken it.
    mutating func advance(
        after input: Input, links: LinkTable, replicator: inout Replicator, now: Instant,
        _ out: inout Output
    ) {
        for id in mutual.links(affectedBy: input) {
            guard let link = links[id] else { continue }
            mutual.advance(
                on: link, own: links.own, source: &requester.barriers, replicator: &replicator,
                now: now, &out)
        }
    }

    mutating func didStore(
        _ message: CommitsMessage, outcome: IngestOutcome, isDeparting: Bool, now: Instant,
        _ out: inout Output
    ) {
        responder.didStore(message, outcome: outcome, isDeparting: isDeparting, &out)
        if outcome.madeProgress, message.author.node == node { requester.didRegainWrites(now: now) }
    }

    mutating func receive(
        _ message: LinkMessage, on link: Link, links: LinkTable, roster: Roster,
        membership: Membership, isDeparting: Bool, isStoring: Bool,
        credentials: inout CredentialExchange, now: Instant, _ out: inout Output
    ) throws(PeerFault) {
        func isShared(_ scope: Scope) -> Bool {
            !roster.isSelfRevoked && links.own.allows(.read, scope)
                && link.peer.replicates(scope)
        }
        switch message {
        case .ackRequest(let bytes):
            try responder.receive(
                request: bytes, on: link, isStoring: isStoring,
                isRevoked: roster.isSelfRevoked, isDeparting: isDeparting,
                links: links, membership: membership, &out)
        case .ack(let bytes):
            let ack = try PeerFault.decode(bytes, with: ReplicaAck.init(decoding:))
            if responder.isRelaying(ack.log) {
                return try responder.relay(
                    ack, from: link, isCentral: links.own.ticket.isCentral, membership: membership,
                    &out)
            }
            guard requester.awaits(ack, &out),
                let role = try Self.role(
                    of: ack.holder, in: ack.log.scope, on: link, links: links, roster: roster,
                    membership: membership,
                    isAuthentic: ack.isAuthentic, credentials: &credentials, &out)
            else { return }
            requester.receive(ack, from: role, links: links, now: now, &out)
        case .probe(let bytes):
            let probe: Probe = try PeerFault.decode(bytes, with: Probe.init(decoding:))
            guard isShared(probe.listing.scope) else { return out.count(.ackRequestRefused) }
            probes.receive(probe, on: link, links: links, &out)
        case .probeReply(let bytes):
            let reply: ProbeReply = try PeerFault.decode(bytes, with: ProbeReply.init(decoding:))
            guard let id = requester.barriers.barrier(awaiting: reply, on: link.id) else {
                return try probes.relay(reply, from: link, links: links, &out)
            }
            guard id.target == .remote || reply.holder == link.node,
                let role = try Self.role(
                    of: reply.holder, in: id.scope, on: link, links: links, roster: roster,
                    membership: membership,
                    isAuthentic: reply.isAuthentic, credentials: &credentials, &out)
            else { return }
            requester.receive(reply, for: id, from: role, links: links, now: now, &out)
        case .barrierWanted(let number, let scope):
            guard isShared(scope) else { return out.count(.ackRequestRefused) }
            requester.barriers.receive(wanted: number, of: scope, on: link.id, now: now, &out)
        default: break
        }
    }

    /// Returns the levels that a replica's statement counts towards; nil if it counts for nothing.
    private static func role(
        of holder: NodeID, in scope: Scope, on link: Link, links: LinkTable, roster: Roster,
        membership: Membership,
        isAuthentic: (MeshID) -> Bool, credentials: inout CredentialExchange, _ out: inout Output
    ) throws(PeerFault) -> AckTracker.ReplicaRole? {
        guard !roster.isRevoked(holder), holder != links.own.node else {
            out.count(.ackUnsolicited)
            return nil
        }
        // The link authenticates its peer. Only a relayed statement needs a signature check.
        var place: (site: String, isCentral: Bool) = (link.site, link.isCentral)
        if link.node != holder {
            guard let member = membership.member(holder), member.state != .revoked else {
                out.count(.ackSignerUnknown)
                credentials.requestCertificate(of: holder, on: link.id, &out)
                return nil
            }
            try PeerFault.requireAuthentic(isAuthentic(membership.identity.mesh), &out)
            place = (member.site, member.isCentral)
        }
        return AckTracker.ReplicaRole(
            isSameSite: place.site == links.own.ticket.site, isCentral: place.isCentral,
            isAddressee: scope.audience == .site(place.site))
    }
}

extension PeerFault {
    /// Throws for a replica's statement whose signature does not verify.
    static func requireAuthentic(_ isAuthentic: Bool, _ out: inout Output) throws(PeerFault) {
        if isAuthentic { return }
        out.count(.ackForged)
        throw .forgery(.holdings)  // Log messages call acknowledgements "holdings".
    }
}
