// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Decides which members are sent each membership update (rumour).
///
/// An update is a presence (a member's signed status), an accusation that a member has failed, or a
/// vouch (a statement that a member of another site is reachable). Updates are flooded over links
/// at once, and also piggybacked on probes as in SWIM (§4.1). Only piggybacking needs state.
/// `MemberTable` has no entry for this node, so `isVisible` takes a nil subject to mean this node.
struct Gossip: Sendable {
    private var queue: PiggybackQueue
    private let retransmitFactor: Int

    init(_ tuning: MembershipTuning) {
        queue = PiggybackQueue(capacity: tuning.rumoursWaiting)
        retransmitFactor = tuning.retransmitFactor
    }

    /// Queues a rumour for piggybacking. A large site queues only accusations and rumours about
    /// this node, and relies on flooding for the rest.
    ///
    /// - Returns: false if the queue is full.
    mutating func enqueue(_ rumour: Rumour, table: MemberTable) -> Bool {
        let isUrgent: Bool = rumour.isAccusation || rumour.subject == table.own.short
        if table.overlay.isLargeSite, !isUrgent { return true }
        return queue.add(rumour)
    }

    mutating func forget(_ node: NodeID) { queue.remove(node.short) }

    /// The rumours for one datagram. A suspect gets only the accusation that it must refute
    /// (Lifeguard's buddy system), because it may be down and retransmissions are limited.
    mutating func piggyback(for peer: Member, table: MemberTable) -> [Rumour] {
        let own: ShortID = table.own.short
        if peer.state == .suspect { return [.suspect(peer.node.short, peer.version, by: own)] }
        guard peer.state == .alive else { return [] }
        let sendsMax: Int = retransmitFactor * (1 + Int(table.log10Count))
        var freeBytes: Int = MembershipSpecification.payloadBytesMax - ProbeMessage.fixedByteCount
        var rumours: [Rumour] = []
        for rumour in queue.leastSentFirst {
            guard rumours.count < MembershipSpecification.rumoursMax else { break }
            let subject: Member? = table[short: rumour.subject]
            let size: Int = rumour.byteCount
            let isSubjectKnown: Bool = rumour.subject == own || subject != nil
            let isNewsToPeer: Bool = rumour.subject != peer.node.short || rumour.isAccusation
            guard size <= freeBytes, isSubjectKnown, isNewsToPeer,
                table.isVisible(subject, to: peer)
            else { continue }
            freeBytes -= size
            rumours.append(rumour)
            queue.recordSent(rumour.subject, limit: sendsMax)
        }
        return rumours
    }

    /// Sends a presence or an accusation to every linked member that may know its subject.
    static func flood(
        _ rumour: Rumour, except sender: NodeID?, table: MemberTable
    ) -> [MembershipEffect] {
        let subject: Member? = table[short: rumour.subject]
        return send(rumour, about: subject, table: table) { peer in
            guard peer.node != sender, table.isVisible(subject, to: peer) else { return false }
            guard rumour.isAccusation else { return peer.node != subject?.node }
            // Accusations stay in the subject's site. Another site is told only when this node
            // itself has declared the subject failed (`away`).
            if table.isSameSite(peer) { return subject.map(table.isSameSite) ?? true }
            guard case .away(_, _, let accuser) = rumour else { return false }
            return accuser == table.own.short
        }
    }

    /// Sends a vouch to the linked members of this site. Links are reliable, so once is enough.
    static func flood(
        vouch: Vouch, except sender: NodeID?, table: MemberTable
    ) -> [MembershipEffect] {
        let subject: Member? = table[vouch.subject]
        return send(.vouch(vouch), about: subject, table: table) { peer in
            peer.node != sender && peer.node != vouch.node && table.isSameSite(peer)
                && table.isVisible(subject, to: peer)
        }
    }

    static func announce(
        _ verdict: RemoteLiveness.Verdict, about node: NodeID, table: MemberTable,
        remote: RemoteLiveness
    ) -> [MembershipEffect] {
        guard let vouch = verdict.vouch else { return [] }
        let presences: [MembershipEffect] =
            verdict.isNewlyReachable ? announceReturn(of: node, table: table, remote: remote) : []
        return presences + flood(vouch: vouch, except: nil, table: table)
    }

    /// Repeats a member's presence to other sites. They may have it already, but do not know that
    /// the member is reachable again.
    static func announceReturn(
        of node: NodeID, table: MemberTable, remote: RemoteLiveness
    ) -> [MembershipEffect] {
        guard let member = table[node], let presence = member.presence, presence.status == .alive
        else { return [] }
        let reporters: Set<NodeID> = remote.reporters(of: node)
        let rumour: Rumour = .presence(presence, address: member.routable)
        return send(rumour, about: member, table: table) { peer in
            peer.node != node && !table.isSameSite(peer) && table.isVisible(member, to: peer)
                && !reporters.contains(peer.node)
        }
    }

    /// Tells the reporters of a member that this node knows only by hearsay not to count on this
    /// node (poison reverse). Two shards would otherwise keep a failed third alive for each other.
    static func withdrawReport(
        of member: Member, table: MemberTable, remote: RemoteLiveness
    ) -> [MembershipEffect] {
        if remote.mayForwardPresence(member, table: table, isCentreSharded: false) { return [] }
        let rumour: Rumour = .away(member.node.short, member.version, by: table.own.short)
        return remote.reporters(of: member.node).sorted().map { .gossip($0, [rumour]) }
    }

    /// Answers a stale presence with the current one, so that a member that has forgotten the
    /// version of its last presence learns which version it must supersede.
    static func correction(
        about member: Member, for sender: NodeID, table: MemberTable
    ) -> [MembershipEffect] {
        guard let presence = member.presence, let peer = table[sender], peer.isLinked,
            table.isVisible(member, to: peer) || sender == member.node
        else { return [] }
        return [.gossip(sender, [.presence(presence, address: member.routable)])]
    }

    /// The state transfer that opens a link.
    static func snapshot(
        for peer: Member, own: Presence, table: MemberTable, remote: RemoteLiveness,
        isCentreSharded: Bool
    ) -> [MembershipEffect] {
        var rumours: [Rumour] = table.isVisible(nil, to: peer) ? [.presence(own, address: nil)] : []
        let visible: [Member] = table.nodes(concerning: peer).compactMap { table[$0] }.filter {
            $0.node == peer.node || table.isVisible($0, to: peer)
        }
        for member in visible.sorted(by: { $0.node < $1.node }) {
            let isPeer: Bool = member.node == peer.node
            guard member.state != .revoked, let presence = member.presence else { continue }
            // The last presence of a failed member would make it look alive.
            let isMisleading: Bool = member.state == .away && presence.status == .alive
            if isPeer
                || (!isMisleading
                    && remote.mayForwardPresence(
                        member, table: table, isCentreSharded: isCentreSharded))
            {
                rumours.append(.presence(presence, address: member.routable))
            }
            if table.isSameSite(peer), !table.isSameSite(member) {
                rumours += remote.vouches(for: member.node).map(Rumour.vouch)
            }
        }
        return rumours.chunks(of: MembershipSpecification.rumoursMax).map {
            .gossip(peer.node, Array($0))
        }
    }

    private static func send(
        _ rumour: Rumour, about subject: Member?, table: MemberTable,
        to isRecipient: (Member) -> Bool
    ) -> [MembershipEffect] {
        table.nodes(concerning: subject)
            .filter { table.linked.contains($0) && table[$0].map(isRecipient) == true }.sorted()
            .map { .gossip($0, [rumour]) }
    }
}

extension Rumour {
    var accusation: (version: Presence.Version, accuser: ShortID)? {
        switch self {
        case .presence, .vouch: nil
        case .suspect(_, let version, let accuser), .away(_, let version, let accuser):
            (version, accuser)
        }
    }

    var isAccusation: Bool { accusation != nil }
}
