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
}

extension Engine {
    /// The only place that decides whether the centre is reachable.
    package func centreReach(now: Instant) -> CentreReach {
        let centres = self.centres.certificates.values
            .filter { own.ticket.isCentral || $0.ticket.serves(site: own.ticket.site) }
            .compactMap { membership.member($0.node) }.sorted { $0.node < $1.node }
        let responding = centres.filter { $0.state == .alive || $0.state == .suspect }
        if let first = responding.first {
            let late = overdue(at: now)
            let isReachable = responding.contains {
                $0.state == .alive && !$0.isDoubtful && !late.contains($0.node)
            }
            return isReachable ? .reachable : .doubtful(first.node)
        }
        let last = centres.filter { $0.state == .away }.max { $0.inStateSince < $1.inStateSince }
        return last.map { .unreachable($0.node) } ?? .unknown
    }
}
