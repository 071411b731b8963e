// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto

/// Chooses the member that carries a site's links to other sites.
///
/// A server ranks last if it has failed to reach other sites, or if this node has *bypassed* it as
/// a faulty gateway. Otherwise the highest priority wins. Ties go to a server with a WAN link, so
/// that a working gateway keeps its role, and then to the lowest hash of site and node (rendezvous
/// hashing, Thaler and Ravishankar, 1998). Two gateways at once only cost extra traffic.
struct GatewayElection: Sendable {
    private var bypassed: Set<NodeID> = []
    private var cachedWinner: NodeID?

    func winner(own: Presence, table: MemberTable) -> NodeID {
        if let cachedWinner { return cachedWinner }
        let candidates: [Presence] = table.siteMembers { $0.state == .alive }
            .compactMap { table[$0]?.presence }.filter { $0.status == .alive }
        let best = (candidates + [own]).min { rank($0, table.site) < rank($1, table.site) }
        return (best ?? own).node
    }

    func isBypassed(_ node: NodeID) -> Bool { bypassed.contains(node) }

    func holdersOfUplinks(in table: MemberTable) -> [NodeID] {
        table.siteMembers { $0.isActive && $0.presence?.wan == .linked && !isBypassed($0.node) }
    }

    /// Caches the winner until `invalidate` or a change of the bypassed set.
    mutating func refresh(own: Presence, table: MemberTable) {
        cachedWinner = winner(own: own, table: table)
    }

    /// Call this when the state or the presence of a member of this site changes.
    mutating func invalidate() { cachedWinner = nil }

    mutating func bypass(_ neighbours: Set<NodeID>) {
        guard neighbours != bypassed else { return }
        bypassed = neighbours
        invalidate()
    }

    private func rank(_ presence: Presence, _ site: String) -> (Int, Int, Int, Digest) {
        (
            presence.wan == .broken || isBypassed(presence.node) ? 1 : 0,
            -Int(presence.priority), presence.wan == .linked ? 0 : 1,
            Blake2b.hash(Array(site.utf8) + [0] + presence.node.array)
        )
    }
}
