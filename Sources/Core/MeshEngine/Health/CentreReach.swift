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
    /// Whether a neighbour has a link with the centre, on its own line or through a carrier.
    static func isRoute(_ neighbour: NodeID, in membership: Membership) -> Bool {
        if membership.claimsUplink(neighbour) { return true }
        return neighbour == membership.gateway && !membership.identity.isCentral
            && membership.member(neighbour)?.presence?.wan == .untried
            && membership.byNode.values.contains {
                $0.isCentral && $0.reachableVia.contains(neighbour)
            }
    }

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
        // Returns the servers that can carry our records to `centre`. Such a server is in our site,
        // has a working WAN link, and is listed in `reachableVia`. That list may be out of date. We
        // therefore also require either a link to the server, or fresh health reports from `centre`
        // together with any link within our site.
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
