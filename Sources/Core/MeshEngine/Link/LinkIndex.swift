// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshTrust

/// Indexes links by node and site, so that the cost of routing does not grow with the fleet.
struct LinkIndex {
    /// By the peer's own site and by each site that it may read.
    private var bySite: [String: Set<LinkID>] = [:]
    /// Links to central servers, and to peers whose read grants are not limited to listed sites.
    private var fleetWide: Set<LinkID> = []
    /// A node has one link: a second replaces the first or is refused.
    private var byNode: [NodeID: LinkID] = [:]

    mutating func add(_ id: LinkID, to peer: Certificate) {
        byNode[peer.node] = id
        guard let sites = Self.sites(of: peer) else { return fleetWide.formUnion([id]) }
        for site in sites { bySite[site, default: []].insert(id) }
    }

    mutating func remove(_ id: LinkID, to peer: Certificate) {
        if byNode[peer.node] == id { byNode[peer.node] = nil }
        fleetWide.remove(id)
        for site in Self.sites(of: peer) ?? [] {
            bySite[site]?.remove(id)
            if bySite[site]?.isEmpty == true { bySite[site] = nil }
        }
    }

    func link(to node: NodeID) -> LinkID? { byNode[node] }

    /// A sorted list that includes every link that may carry a site's records or reports.
    func links(concerning site: String) -> [LinkID] {
        var ids = Array(fleetWide)
        if let own = bySite[site] { ids += own }
        ids.sort()
        return ids
    }

    private static func sites(of peer: Certificate) -> Set<String>? {
        peer.ticket.isCentral ? nil : peer.readableSites?.union([peer.ticket.site])
    }
}
