// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// How far an earlier log of the same node was known where a life began.
package struct Inheritance: Hashable, Sendable {
    /// The earlier life.
    package let life: Life
    /// The last sequence of it that was known, at least 1.
    package let through: UInt64

    /// Names an inheritance.
    package init(life: Life, through: UInt64) {
        self.life = life
        self.through = through
    }
}

/// The lives of one node in one scope: which of its versions had seen which.
///
/// Lives are a tree, not a line. A life that was lost with a disk and comes back later from a peer
/// is a stranger to the one that began without it: neither covers the other, whatever their numbers
/// are. Each life names its *lineage*: the path to it from a life that inherited nothing. So what
/// it knew does not hang on another life, which a revocation may cut off. A *seal* repeats a
/// lineage, and stands for its logs once nothing lives in them. See the article `Lineages`.
package struct Lives: Hashable, Sendable {
    /// What the first commit of each life says, the oldest life first.
    private var known: [Life: [Inheritance]] = [:]
    private var listings: [Life: SealListing] = [:]
    private var forks: [Life: UInt64] = [:]

    /// No life inherits anything.
    package init() {}

    /// The lives of a node by what the first commit of each says.
    ///
    /// - Parameter forks: from which place on a life is known to have been written twice.
    package init(_ firsts: [Life: [Inheritance]], forks: [Life: UInt64] = [:]) {
        listings.reserveCapacity(firsts.reduce(0) { $0 + ($1.key.isSeal ? $1.value.count : 0) })
        for (life, list) in firsts { add(life, inherits: list) }
        self.forks = forks
    }

    /// Notes what the first commit of a life says, in the place of what was known of it.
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

    /// Notes anew what is known of a life.
    ///
    /// - Parameter forksAt: from which place on it is known to have been written twice; nil if it
    ///   is not.
    package mutating func set(_ life: Life, inherits list: [Inheritance], forksAt: UInt64?) {
        add(life, inherits: list)
        forks[life] = forksAt
    }

    /// What the first commit of a life says.
    func inherited(by life: Life) -> [Inheritance] { known[life] ?? [] }

    /// How far seals say that a life went; 0 if none lists it.
    package func sealedEnd(of life: Life) -> UInt64 { listings[life]?.end ?? 0 }

    /// Everything that a version vector covers by naming a life, according to any header.
    func ancestors(of life: Life) -> [Inheritance] {
        inherited(by: life)
            + (listings[life]?.places ?? []).flatMap { inherited(by: $0.seal)[..<$0.index] }
    }

    /// Whether a seal says of a life what its own first commit says.
    package func isRepeated(_ life: Life) -> Bool {
        listings[life]?.contains { seal, index in
            inherited(by: seal)[..<index] == inherited(by: life)[...]
        } ?? false
    }

    /// Whether the node has signed two seals under one name. Only one of them stands.
    package var hasForkedSeal: Bool { forks.keys.contains(where: \.isSeal) }

    /// Whether a context that names `later` covers the place `earlier`; both are of this node.
    ///
    /// Of a sealed life only seals are asked. Some servers have forgotten its first commit, and
    /// all must come to the same answer.
    package func reaches(_ later: Dot, _ earlier: Dot) -> Bool {
        let life = later.author.life
        if life == earlier.author.life { return earlier.sequence <= later.sequence }
        guard let listing = listings[life] else { return inherited(by: life).covers(earlier) }
        return listing.contains { seal, index in inherited(by: seal)[..<index].covers(earlier) }
    }

    /// Whether the writer of `later` is known to have seen `earlier` without saying so.
    ///
    /// Where two machines wrote in one life, a later place may be of the one and an earlier of the
    /// other: neither had seen what the other wrote.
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

/// The lives of all nodes that matter to some versions of one scope.
package struct ScopeLives: Hashable, Sendable {
    private var nodes: [NodeID: Lives] = [:]

    /// Every node has had one life.
    package init() {}

    /// What some seals say.
    package init(seals: [CommitHeader]) {
        for seal in seals { add(seal.author, inherits: seal.inherits) }
    }

    mutating func add(_ author: Author, inherits list: [Inheritance]) {
        nodes[author.node, default: Lives()].add(author.life, inherits: list)
    }

    /// Whether a seal lists a log at least as far as a sequence, which counts from 1.
    package func isSealed(_ author: Author, through sequence: UInt64) -> Bool {
        nodes[author.node]?.sealedEnd(of: author.life) ?? 0 >= max(sequence, 1)
    }

    /// The ends of the earlier logs that a version vector covers by naming a log.
    package func ancestors(of author: Author) -> [Dot] {
        self[node: author.node].ancestors(of: author.life).map {
            Dot(author: Author(node: author.node, life: $0.life), sequence: $0.through)
        }
    }

    /// The lives of a node.
    package subscript(node node: NodeID) -> Lives {
        get { nodes[node] ?? Lives() }
        set { nodes[node] = newValue }
    }

    /// Whether a place is behind another, or is it: by its author's own word.
    package func reaches(_ later: Dot, _ earlier: Dot) -> Bool {
        guard later.author.node == earlier.author.node else { return false }
        if later.author.life == earlier.author.life { return earlier.sequence <= later.sequence }
        return nodes[later.author.node]?.reaches(later, earlier) ?? false
    }

    /// Whether the writer of `later` is known to have seen `earlier` without saying so.
    package func isBehind(_ earlier: Dot, _ later: Dot) -> Bool {
        guard later.author.node == earlier.author.node else { return false }
        return (nodes[later.author.node] ?? Lives()).isBehind(earlier, later)
    }
}
