// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshTrust

/// Handles the short connections that only deliver an operator's approval or a redirection.
///
/// An unapproved server dials like any other. A peer that has its approved certificate sends it and
/// closes. Likewise, a site that dials the wrong shard of the centre is referred to the right one.
struct Enrolment {
    private(set) var approvals: ApprovalQueue = ApprovalQueue()
    private let own: Certificate
    private let connectionsMax: Int
    private let timeout: Duration
    /// When each connection was opened.
    private var connections: [LinkID: Instant] = [:]

    init(own: Certificate, limits: EngineLimits, tuning: EngineTuning) {
        self.own = own
        connectionsMax = limits.enrolments
        timeout = tuning.enrolmentTimeout
    }

    var isOverLimit: Bool { connections.count > connectionsMax }

    /// Takes over a connection if either end waits for approval, and returns whether it did.
    mutating func takeIfUnapproved(
        _ id: LinkID, peer: Certificate, origin: LinkOrigin, now: Instant, _ out: inout Output
    ) -> Bool {
        guard own.isApproved else {
            listen(on: id, to: peer, now: now, &out)
            return true
        }
        if peer.isApproved { return false }
        out.count(.linkNotApproved)
        switch approvals.add(peer, origin.remote, now: now) {
        case .isNew: out.emit(.log(.waitsForApproval(peer), nil))
        case .isKnown: break
        case .isFull: out.count(.approvalsOverLimit)
        }
        if connections.count < connectionsMax {
            connections[id] = now
            out.request(.findCertificates(id, peer.node))
        } else {
            out.emit(.close(id, reason: .notApproved))
        }
        return true
    }

    /// Keeps a connection open for an approval or a referral. An unapproved peer has neither.
    mutating func listen(on id: LinkID, to peer: Certificate, now: Instant, _ out: inout Output) {
        guard peer.isApproved, connections.count < connectionsMax else {
            return out.emit(.close(id, reason: .notApproved))
        }
        connections[id] = now
    }

    /// Sends a waiting server its stored certificates. The store keeps only approved ones.
    func found(_ certificates: [[UInt8]], for id: LinkID, _ out: inout Output) {
        guard connections[id] != nil else { return }
        for certificate in certificates { out.send(.certificate(certificate), to: id) }
        out.emit(.close(id, reason: .notApproved))
    }

    /// Handles a message on an enrolment connection. Unexpected ones are counted as `messageLate`.
    mutating func receive(_ bytes: [UInt8], on id: LinkID, _ out: inout Output) {
        guard connections[id] != nil else { return out.count(.messageLate) }
        switch try? LinkMessage(decoding: bytes) {
        case .referral(let certificates) where own.isApproved && !own.ticket.isCentral:
            connections[id] = nil
            ShardTopology.follow(referral: certificates, on: id, &out)
        case .certificate(let bytes) where !own.isApproved: out.emit(.saveApproval(bytes))
        // This server's ticket was cancelled before its approval.
        case .revocation(let bytes) where !own.isApproved: out.request(.verifyRevocation(id, bytes))
        default: out.count(.messageLate)
        }
    }

    mutating func admitted(_ node: NodeID) { approvals.remove(node) }

    mutating func closed(_ id: LinkID) { connections[id] = nil }

    func closeExpired(now: Instant, _ out: inout Output) {
        for (id, since) in connections.sorted(by: { $0.key < $1.key })
        where now.since(since) > timeout {
            out.emit(.close(id, reason: .notApproved))
        }
    }
}
