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

    /// Whether to report an unreachable seed (bootstrap) address. It matters only while no route to
    /// the centre exists, and not to a sole central server that has links.
    package func isSeedFailureAFault(isCentral: Bool, isLinked: Bool) -> Bool {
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
            member.state == .alive && !member.areAllPathsSilent && !overdue.contains(member.node)
        }
        // Of the servers that claim to reach `centre`, returns those that can carry our records.
        // Only a server of this site with a working WAN path does that. A claim is remembered after
        // our link to its sender has ended, so we also need current proof: a link to that server,
        // or fresh health reports of the centre and a link within the site.
        func gateways(to centre: Member) -> [Member] {
            let getsCentreReports: Bool =
                reports.all[centre.node]?.isFresh(now: now) == true
                && links.unordered.contains(where: \.isSameSite)
            return centre.reachableVia.compactMap { membership.member($0) }.filter {
                $0.site == own.site && $0.presence?.wan != .broken
                    && ($0.isLinked || getsCentreReports)
            }
        }
        var doubtful: NodeID?
        for centre in centres where centre.state != .away {
            let nextHops: [Member] =
                centre.isLinked || own.isCentral ? [centre] : gateways(to: centre)
            if responds(centre), nextHops.contains(where: responds) {
                self = .reachable
                return
            }
            if !nextHops.isEmpty { doubtful = doubtful ?? centre.node }
        }
        let last: Member? = centres.max { $0.inStateSince < $1.inStateSince }
        self = doubtful.map(Self.doubtful) ?? last.map { .unreachable($0.node) } ?? .unknown
    }
}
