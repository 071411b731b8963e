// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication

/// The Merkle trees of the store that a `Crowd` of servers shares, plus one server's own orders.
///
/// Without them the centre would send the orders back in every anti-entropy round.
struct OrderIndex: RecordIndex {
    let base: any RecordIndex
    let orders: OrderLog

    private var ownScope: Scope? { orders.placedCount > 0 ? orders.name.scope : nil }

    func scopes() throws -> [Scope] {
        try (base.scopes() + [ownScope].compactMap(\.self)).sorted()
    }

    func trie(of scope: Scope) throws -> AuthorTrie {
        guard scope == ownScope else { return try base.trie(of: scope) }
        let frontier = UInt64(orders.placedCount)
        let root = hash(level: DigestTree.height(of: frontier), index: 0)
        return AuthorTrie([LogState(author: orders.name.author, frontier: frontier, root: root)])
    }

    func children(of author: Author, in scope: Scope, level: Int, index: UInt64) throws -> [Digest]
    {
        scope == ownScope
            ? children(level: level, index: index)
            : try base.children(of: author, in: scope, level: level, index: index)
    }

    func liveBits(of author: Author, in scope: Scope, leaf: UInt64) throws -> LeafBits {
        scope == ownScope
            ? LeafBits(records(in: leaf).reduce(0) { $0 | 1 << UInt64($1.offset) })
            : try base.liveBits(of: author, in: scope, leaf: leaf)
    }

    private func records(in leaf: UInt64) -> [(offset: UInt8, id: Digest)] {
        let span = Int(DigestTree.leafSpan)
        return orders.placedIDs.dropFirst(Int(leaf) * span).prefix(span).enumerated()
            .map { (UInt8($0.offset), $0.element) }
    }

    private func children(level: Int, index: UInt64) -> [Digest] {
        (0..<DigestTree.fanOut).map {
            hash(level: level - 1, index: index * DigestTree.fanOut + $0)
        }
    }

    private func hash(level: Int, index: UInt64) -> Digest {
        level == 0
            ? DigestTree.hash(leaf: index, records: records(in: index))
            : DigestTree.hash(index: index, children: children(level: level, index: index))
    }
}
