// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto

/// Chooses the links of a member of a large site: its two neighbours on each of four hash rings.
///
/// Every member knows every other, so neighbours need not be negotiated: nodes with the same member
/// list compute the same rings. Four random rings form an expander graph (Law and Siu, "Distributed
/// Construction of Random Expander Networks", INFOCOM 2003). Each member has up to eight links, any
/// two members are few hops apart, and a departure changes only the neighbours' links.
struct Overlay: Sendable {
    private struct Entry: Sendable {
        let position: UInt64
        let node: NodeID

        func isBefore(_ position: UInt64, _ node: NodeID) -> Bool {
            self.position != position ? self.position < position : self.node < node
        }
    }

    private let own: NodeID
    private let site: String
    private var rings: [[Entry]]
    private var positions: [NodeID: [UInt64]] = [:]
    /// This node's own neighbours.
    private(set) var neighbours: Set<NodeID> = []

    init(own: NodeID, site: String) {
        self.own = own
        self.site = site
        rings = Array(repeating: [], count: MembershipSpecification.rings)
        insert(own)
    }

    /// The number of members, including this node.
    var count: Int { positions.count }

    var isLargeSite: Bool { count > MembershipSpecification.fullMeshMax }

    private func hashes(of node: NodeID) -> [UInt64] {
        if let known = positions[node] { return known }
        let hash = Blake2b.hash(Array(site.utf8) + [0] + node.array).array
        return (0..<MembershipSpecification.rings).map { ring in
            hash[(8 * ring)..<(8 * ring + 8)].reduce(0) { $0 << 8 | UInt64($1) }
        }
    }

    mutating func insert(_ node: NodeID) {
        guard positions[node] == nil else { return }
        let ringPositions = hashes(of: node)
        positions[node] = ringPositions
        for (ring, position) in ringPositions.enumerated() {
            let index = index(ring, position, node: node)
            rings[ring].insert(Entry(position: position, node: node), at: index)
        }
        neighbours = neighbours(of: own)
    }

    mutating func remove(_ node: NodeID) {
        guard node != own, let ringPositions = positions.removeValue(forKey: node) else { return }
        for (ring, position) in ringPositions.enumerated() {
            let index = index(ring, position, node: node)
            rings[ring].remove(at: index)
        }
        neighbours = neighbours(of: own)
    }

    /// Whether a node is a neighbour of this one, or would be if it were inserted.
    func isNeighbour(_ node: NodeID) -> Bool {
        if positions[node] != nil { return neighbours.contains(node) }
        return neighbours(of: node).contains(own)
    }

    /// Finds by binary search the first entry of a ring that is not before the node's position.
    private func index(_ ring: Int, _ position: UInt64, node: NodeID) -> Int {
        rings[ring].partitionPoint { !$0.isBefore(position, node) }
    }

    /// The neighbours of a node, or those that it would have if it were inserted.
    func neighbours(of node: NodeID) -> Set<NodeID> {
        var found: Set<NodeID> = []
        for (ring, position) in hashes(of: node).enumerated() {
            let entries = rings[ring]
            let index = index(ring, position, node: node)
            let isMember = index < entries.count && entries[index].node == node
            found.insert(entries[(index + entries.count - 1) % entries.count].node)
            found.insert(entries[(isMember ? index + 1 : index) % entries.count].node)
        }
        found.remove(node)
        return found
    }
}
