// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshMembership
internal import MeshTrust

/// Whether this server reaches a central server other than itself, directly or through a gateway.
package enum CentreReach: Hashable, Sendable {
    /// No other central server is a member.
    case unknown
    case reachable
    /// The best candidate has just stopped responding.
    case doubtful(NodeID)
    /// Every central server is unreachable; this one was heard last.
    case unreachable(NodeID)

    /// Whether some route to the centre exists, even if it is in doubt.
    package var hasPath: Bool {
        switch self {
        case .reachable, .doubtful: true
        case .unknown, .unreachable: false
        }
    }

    /// Whether an unreachable seed address is a fault. That is so if no route to the centre exists,
    /// unless this server is the only central server and has links.
    package func needsSeed(isCentral: Bool, isLinked: Bool) -> Bool {
        !hasPath && !(self == .unknown && isCentral && isLinked)
    }
}

extension CentreReach {
    /// The only place that decides whether the centre is reachable.
    ///
    /// - Parameter overdue: the linked peers that leave a ping unanswered.
    init(
        centres: some Sequence<Certificate>, links: LinkTable, membership: Membership,
        reports: ReportTable, overdue: Set<NodeID>, now: Instant
    ) {
        let own: Ticket = links.own.ticket
        let centres: [Member] = centres.filter { own.isCentral || $0.ticket.serves(site: own.site) }
            .compactMap { membership.member($0.node) }
            .filter { !$0.isFormer }.sorted { $0.node < $1.node }
        func responds(_ member: Member) -> Bool {
            member.state == .alive && !member.isDoubtful && !overdue.contains(member.node)
        }
        // A voucher is a server that has gossiped that it reaches the centre. That statement
        // outlives the link that brought it, and another site's server carries none of this site's
        // records. So a voucher counts only if it is a neighbour with a working WAN path, and is
        // linked with this server or still passes on the centre's reports.
        func relays(to centre: Member) -> [Member] {
            let isHeard: Bool =
                reports.all[centre.node]?.isFresh(now: now) == true
                && links.unordered.contains(where: \.isSameSite)
            return centre.vouchers.compactMap { membership.member($0) }.filter {
                $0.site == own.site && $0.presence?.wan != .broken && ($0.isLinked || isHeard)
            }
        }
        var doubtful: NodeID?
        for centre in centres where centre.state != .away {
            let witnesses: [Member] =
                centre.isLinked || own.isCentral ? [centre] : relays(to: centre)
            if responds(centre), witnesses.contains(where: responds) {
                self = .reachable
                return
            }
            if !witnesses.isEmpty { doubtful = doubtful ?? centre.node }
        }
        let last: Member? = centres.max { $0.inStateSince < $1.inStateSince }
        self = doubtful.map(Self.doubtful) ?? last.map { .unreachable($0.node) } ?? .unknown
    }
}
