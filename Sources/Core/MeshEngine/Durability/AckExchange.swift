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
    }

    /// A replica keeps asking while a commit crosses a slow link.
    private static let resendInterval: Duration = .seconds(30)

    var requester: Acknowledger
    var responder: AckResponder
    private var resentAt: BoundedCache<Resend, Instant> = BoundedCache(capacity: 1024)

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
                request: bytes, on: link, isRevoked: isRevoked, isDraining: isDraining,
                links: links, membership: membership, &out)
        case .ack(let bytes):
            let ack: ReplicaAck = try ReplicaAck(fromPeer: bytes)
            guard ack.log.author.node == links.own.node else {
                return try responder.relay(ack, from: link, &out)
            }
            try requester.receive(
                ack, on: link, isHolderRevoked: roster.isRevoked(ack.holder), links: links,
                membership: membership, credentials: &credentials, &out)
        case .wantCommit(let log, let sequence):
            resend(log, at: sequence, to: link, replicator: &replicator, now: now, &out)
        default: break
        }
    }

    /// Sends a whole commit, but only while a write waits for it: peers may not browse old values.
    private mutating func resend(
        _ log: LogName, at sequence: UInt64, to link: Link, replicator: inout Replicator,
        now: Instant, _ out: inout Output
    ) {
        let relayedFor: [LinkID] = link.isCentral ? responder.relaying(log, at: sequence) : []
        let isAwaitedHere: Bool =
            (link.isSameSite || link.isCentral) && requester.isWaiting(log, at: sequence)
        guard isAwaitedHere || !relayedFor.isEmpty else { return }
        let resend: Resend = Resend(link: link.id, log: log, sequence: sequence)
        if let last = resentAt[resend], now.since(last) < Self.resendInterval { return }
        resentAt[resend] = now
        replicator.stream(
            [.wholeCommit(log.scope, log.author, containing: sequence)], to: link, &out)
        // This gateway may lack the records too. It then has them for the next attempt.
        for id in relayedFor { out.send(.wantCommit(log, sequence), to: id) }
    }
}
