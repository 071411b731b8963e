// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// How much of an earlier log of the same node was known when a writer generation began.
package struct Inheritance: Hashable, Sendable {
    package let life: Life
    /// The last known sequence number, at least 1.
    package let through: UInt64

    package init(life: Life, through: UInt64) {
        self.life = life
        self.through = through
    }
}

/// The ancestry of one node's writer generations in one scope, which orders its versions causally.
///
/// A node starts a new generation, with new logs, when it cannot verify that it still has its
/// latest writes. Generations form a tree. If one is lost with a disk and later returns from a
/// peer, it is concurrent with the one that began without it, whatever their numbers are.
///
/// Each generation's first commit lists its whole *lineage*, the path from a root of the tree. Its
/// ancestry thus does not depend on other logs, which a revocation may cut off. A *summary* is a
/// commit without records that repeats a lineage, so that those logs can be deleted once they have
/// no live records. See the article `Lineages`.
package struct Lives: Hashable, Sendable {
    /// The lineage in each generation's first commit, oldest generation first.
    private var known: [Life: [Inheritance]] = [:]
    private var listings: [Life: SealListing] = [:]
    private var forks: [Life: UInt64] = [:]

    package init() {}

    /// - Parameter forks: For each forked generation, the first sequence number signed twice.
    package init(_ firsts: [Life: [Inheritance]], forks: [Life: UInt64] = [:]) {
        listings.reserveCapacity(firsts.reduce(0) { $0 + ($1.key.isSeal ? $1.value.count : 0) })
        for (life, list) in firsts { add(life, inherits: list) }
        self.forks = forks
    }

    /// Sets or replaces the lineage of a generation.
    package mutating func add(_ life: Life, inherits list: [Inheritance]) {
        if life.isSeal {
            for entry in inherited(by: life) { unlist(entry.life, from: life) }
            for (index, entry) in list.enumerated() {
                listings[entry.life, default: SealListing()]
                    .add(seal: life, index: index, through: entry.through)
            }
        }
        known[life] = list.isEmpty ? nil : list
    }

    private mutating func unlist(_ life: Life, from seal: Life) {
        guard var listing = listings.removeValue(forKey: life) else { return }
        listing.remove(seal: seal) { seal, index in known[seal]?[index].through ?? 0 }
        if !listing.isEmpty { listings[life] = listing }
    }

    /// - Parameter forksAt: The first sequence number known to be signed twice, if any.
    package mutating func set(_ life: Life, inherits list: [Inheritance], forksAt: UInt64?) {
        add(life, inherits: list)
        forks[life] = forksAt
    }

    func inherited(by life: Life) -> [Inheritance] { known[life] ?? [] }

    /// The highest sequence number that a summary lists for a generation, or 0.
    package func sealedEnd(of life: Life) -> UInt64 { listings[life]?.end ?? 0 }

    /// Everything that a version vector covers by naming a generation, according to any header.
    func ancestors(of life: Life) -> [Inheritance] {
        inherited(by: life)
            + (listings[life]?.places ?? []).flatMap { inherited(by: $0.seal)[..<$0.index] }
    }

    /// Whether a summary gives a generation the same ancestors as its own first commit does.
    package func isRepeated(_ life: Life) -> Bool {
        listings[life]?.contains { seal, index in
            inherited(by: seal)[..<index] == inherited(by: life)[...]
        } ?? false
    }

    /// Whether the node has signed two summaries with the same ID. Only one of them wins.
    package var hasForkedSeal: Bool { forks.keys.contains(where: \.isSeal) }

    /// Whether a context that contains `later` covers `earlier`. Both must belong to this node.
    ///
    /// For a summarised generation only the summaries count, because some servers have deleted its
    /// first commit, and all must reach the same result.
    package func reaches(_ later: Dot, _ earlier: Dot) -> Bool {
        let life = later.author.life
        if life == earlier.author.life { return earlier.sequence <= later.sequence }
        guard let listing = listings[life] else { return inherited(by: life).covers(earlier) }
        return listing.contains { seal, index in inherited(by: seal)[..<index].covers(earlier) }
    }

    /// Whether the writer of `later` had seen `earlier` as part of its own history.
    ///
    /// After a fork, the order of sequence numbers proves nothing: two machines may have written
    /// the two records without seeing each other.
    package func isBehind(_ earlier: Dot, _ later: Dot) -> Bool {
        let life = later.author.life
        guard life == earlier.author.life else { return inherited(by: life).covers(earlier) }
        return later == earlier || earlier.sequence < min(later.sequence, forks[life] ?? .max)
    }
}

extension Sequence<Inheritance> {
    fileprivate func covers(_ dot: Dot) -> Bool {
        contains { $0.life == dot.author.life && dot.sequence <= $0.through }
    }
}

/// The `NodeGenerations` of the nodes in one scope. A node without an entry has inherited nothing.
package struct ScopeLives: Hashable, Sendable {
    private var nodes: [NodeID: Lives] = [:]

    package init() {}

    package init(seals: [CommitHeader]) {
        for seal in seals { add(seal.author, inherits: seal.inherits) }
    }

    mutating func add(_ author: Author, inherits list: [Inheritance]) {
        nodes[author.node, default: Lives()].add(author.life, inherits: list)
    }

    /// Whether a summary lists a log at least up to a sequence number.
    package func isSealed(_ author: Author, through sequence: UInt64) -> Bool {
        nodes[author.node]?.sealedEnd(of: author.life) ?? 0 >= max(sequence, 1)
    }

    /// The ends of the earlier logs that a version vector covers by naming a log.
    package func ancestors(of author: Author) -> [Dot] {
        self[node: author.node].ancestors(of: author.life).map {
            Dot(author: Author(node: author.node, life: $0.life), sequence: $0.through)
        }
    }

    package subscript(node node: NodeID) -> Lives {
        get { nodes[node] ?? Lives() }
        set { nodes[node] = newValue }
    }

    /// Whether a context that contains `later` covers `earlier`.
    package func reaches(_ later: Dot, _ earlier: Dot) -> Bool {
        guard later.author.node == earlier.author.node else { return false }
        if later.author.life == earlier.author.life { return earlier.sequence <= later.sequence }
        return nodes[later.author.node]?.reaches(later, earlier) ?? false
    }

    /// Whether the writer of `later` had seen `earlier` as part of its own history.
    package func isBehind(_ earlier: Dot, _ later: Dot) -> Bool {
        guard later.author.node == earlier.author.node else { return false }
        return (nodes[later.author.node] ?? Lives()).isBehind(earlier, later)
    }
}
