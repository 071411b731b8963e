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

    /// Whether some address leads to the centre, so that a dead seed does no harm.
    package var hasPath: Bool {
        switch self {
        case .reachable, .doubtful: true
        case .unknown, .unreachable: false
        }
    }

    /// Whether a dead seed does harm. The only central server needs none once others link to it.
    package func needsSeed(isCentral: Bool, isLinked: Bool) -> Bool {
        !hasPath && !(self == .unknown && isCentral && isLinked)
    }
}

extension Engine {
    /// The only place that decides whether the centre is reachable.
    package func centreReach(now: Instant) -> CentreReach {
        let centres = self.centres.certificates.values
            .filter { own.ticket.isCentral || $0.ticket.serves(site: own.ticket.site) }
            .compactMap { membership.member($0.node) }
            .filter { $0.state != .left && $0.state != .revoked }.sorted { $0.node < $1.node }
        let late = overdue(at: now)
        func responds(_ member: Member) -> Bool {
            member.state == .alive && !member.isDoubtful && !late.contains(member.node)
        }
        var doubtful: NodeID?
        for centre in centres where centre.state != .away {
            let isDirect = centre.isLinked || own.ticket.isCentral
            let witnesses = isDirect ? [centre] : relays(to: centre, now)
            if responds(centre), witnesses.contains(where: responds) { return .reachable }
            if !witnesses.isEmpty { doubtful = doubtful ?? centre.node }
        }
        if let doubtful { return .doubtful(doubtful) }
        let last = centres.max { $0.inStateSince < $1.inStateSince }
        return last.map { .unreachable($0.node) } ?? .unknown
    }

    /// The neighbours through which this server reaches a central server.
    ///
    /// A vouch outlives the link that brought it, and another site's server carries none of this
    /// site's records. So a voucher counts only if it is a neighbour with a working WAN path, and
    /// is linked with this server or still passes on the centre's reports.
    private func relays(to centre: Member, _ now: Instant) -> [Member] {
        let home = own.ticket.site
        let isHeard =
            reporting.book.all[centre.node]?.isFresh(now: now) == true
            && links.values.contains { $0.site == home }
        return centre.vouchers.compactMap { membership.member($0) }.filter {
            $0.site == home && $0.presence?.wan != .broken && ($0.isLinked || isHeard)
        }
    }
}
