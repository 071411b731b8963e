// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshMembership
internal import MeshReplication
internal import MeshTrust

/// Joins both sides of the acknowledgement protocol, and resends the commits that replicas lack.
///
/// Replication omits superseded records, so a replica may have passed a write without storing it.
/// If it is asked to acknowledge that write, it first fetches the commit with `wantCommit`.
struct AckExchange {
    private struct Resend: Hashable {
        let link: LinkID
        let log: LogName
        let sequence: UInt64

        var stream: StreamRequest { .wholeCommit(log.scope, log.author, containing: sequence) }
    }

    /// A replica keeps asking while a commit crosses a slow link.
    private static let resendInterval: Duration = .seconds(30)
    private static let forwardedMax: Int = 256

    var requester: Acknowledger
    var responder: AckResponder
    private var resentAt: BoundedCache<Resend, Instant> = BoundedCache(capacity: 1024)
    /// The latest requests that this relay has passed on to their commits' authors.
    private var forwarded: [Resend] = []

    init(own: Certificate, identity: Membership.Identity) {
        requester = Acknowledger(own: own, mesh: identity.mesh)
        responder = AckResponder(identity: identity)
    }

    mutating func receive(
        _ message: LinkMessage, on link: Link, isRevoked: Bool, isDraining: Bool, roster: Roster,
        links: LinkTable, membership: Membership, credentials: inout CredentialExchange,
        replicator: inout Replicator, now: Instant, _ out: inout Output
    ) throws(PeerFault) {
        switch message {
        case .ackRequest(let bytes):
            try responder.receive(
                request: bytes, on: link, isStoring: !replicator.receiver.isIdle(link.id),
                isRevoked: isRevoked, isDraining: isDraining, links: links, membership: membership,
                &out)
        case .ack(let bytes):
            let ack = try ReplicaAck(fromPeer: bytes)
            if responder.isRelaying(ack.log) {
                try responder.relay(
                    ack, from: link, isCentral: links.own.ticket.isCentral, membership: membership,
                    &out)
                // A client may have retried the same write at this server.
                guard requester.isWaiting(ack.log) else { return }
            }
            try requester.receive(
                ack, on: link, isHolderRevoked: roster.isRevoked(ack.holder), links: links,
                membership: membership, credentials: &credentials, &out)
        case .wantCommit(let log, let sequence):
            resend(log, at: sequence, to: link, replicator: &replicator, now: now, &out)
        default: break
        }
    }

    /// Acknowledges a peer's stored commits, and passes on those that a replica has asked for.
    mutating func didStore(
        _ message: CommitsMessage, outcome: IngestOutcome, from sender: Link?, isDraining: Bool,
        links: LinkTable, replicator: inout Replicator, _ out: inout Output
    ) {
        let isFromAuthor: Bool = sender?.node == message.author.node
        responder.didStore(
            message, outcome: outcome, isFromAuthor: isFromAuthor, isDraining: isDraining, &out)
        guard isFromAuthor || sender?.isCentral == true, !message.advancesLog else { return }
        let arrived: [Resend] = forwarded.filter { resend in
            resend.log == message.log
                && message.commits.contains { $0.header.range.contains(resend.sequence) }
        }
        forwarded.removeAll { arrived.contains($0) }
        for resend in arrived {
            if let link = links[resend.link] { replicator.stream([resend.stream], to: link, &out) }
        }
    }

    /// Sends a whole commit, but only while a write waits for it: peers may not browse old values.
    private mutating func resend(
        _ log: LogName, at sequence: UInt64, to link: Link, replicator: inout Replicator,
        now: Instant, _ out: inout Output
    ) {
        let isRemote: Bool =
            link.isCentral || (!link.isSameSite && log.scope.audience == .site(link.site))
        let relayedFor: [LinkID] = isRemote ? responder.relaying(log, at: sequence) : []
        let isAwaitedHere: Bool =
            (link.isSameSite || isRemote) && requester.isWaiting(log, at: sequence)
        guard isAwaitedHere || !relayedFor.isEmpty else { return }
        let resend = Resend(link: link.id, log: log, sequence: sequence)
        if let last = resentAt[resend], now.since(last) < Self.resendInterval { return }
        resentAt[resend] = now
        replicator.stream([resend.stream], to: link, &out)
        if relayedFor.isEmpty { return }
        // This relay may lack records too, so `didStore` follows up with the author's copy.
        forwarded = forwarded.filter { $0 != resend }.suffix(Self.forwardedMax - 1) + [resend]
        for id in relayedFor { out.send(.wantCommit(log, sequence), to: id) }
    }
}
