// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// The Merkle tree over the live (not superseded) records of one author in one scope.
///
/// The tree is ordered by sequence number, so after a network partition only the tails differ,
/// whatever keys were written. Equal sets have equal roots. Records are combined by hashing,
/// because a writer could choose records that cancel out in an XOR or a sum. A hash input starts
/// with 0 for a leaf, 1 for an inner node and 2 for a `LogState`. See the article `Digests`.
package enum DigestTree {
    /// The number of sequence numbers per leaf.
    package static let leafSpan: UInt64 = 64
    package static let fanOut: UInt64 = 16
    /// Levels above the leaves that a sequence up to `Dot.sequenceMax` can need.
    package static let levelMax = 14

    package static func leaf(of sequence: UInt64) -> UInt64 { (sequence - 1) / leafSpan }

    /// The lowest level at which one node spans all sequences up to `frontier`.
    package static func height(of frontier: UInt64) -> Int {
        var level = 0
        var nodes = frontier == 0 ? 1 : leaf(of: frontier) + 1
        while nodes > 1 {
            nodes = (nodes + fanOut - 1) / fanOut
            level += 1
        }
        return level
    }

    /// The index of the last node of a level that a log up to `frontier` can have.
    package static func last(at level: Int, of frontier: UInt64) -> UInt64 {
        frontier == 0 ? 0 : leaf(of: frontier) >> UInt64(4 * level)
    }

    /// Hashes a leaf's index and then the offset and hash of each live record, in ascending order.
    ///
    /// - Returns: Zero for a leaf without live records.
    package static func hash(leaf: UInt64, records: [(offset: UInt8, id: Digest)]) -> Digest {
        if records.isEmpty { return .zero }
        var writer = WireWriter(reserving: 9 + 33 * records.count)
        writer.u8(0)
        writer.u64(leaf)
        for record in records {
            writer.u8(record.offset)
            writer.append(record.id)
        }
        return Blake2b.hash(writer.bytes)
    }

    /// Hashes the sixteen children of an inner node.
    ///
    /// A node at index 0 whose other children are empty has the hash of its first child. The root
    /// therefore stays the same when the tree gains a level but no live record.
    package static func hash(index: UInt64, children: [Digest]) -> Digest {
        let collapsesToFirstChild = index == 0 && children.dropFirst().allSatisfy { $0 == .zero }
        if collapsesToFirstChild { return children.first ?? .zero }
        if children.allSatisfy({ $0 == .zero }) { return .zero }
        var writer = WireWriter(reserving: 1 + 32 * children.count)
        writer.u8(1)
        for child in children { writer.append(child) }
        return Blake2b.hash(writer.bytes)
    }
}

/// One server's state of one author's log in one scope.
package struct LogState: Hashable, Sendable {
    package let author: Author
    /// Every record up to this sequence number is either stored here or known to be superseded.
    package let frontier: UInt64
    /// The root of the author's digest tree.
    package let root: Digest

    package init(author: Author, frontier: UInt64, root: Digest) {
        self.author = author
        self.frontier = frontier
        self.root = root
    }

    /// The hash that anti-entropy compares.
    package var hash: Digest {
        var writer = WireWriter(reserving: 81)
        writer.u8(2)
        writer.author(author)
        writer.u64(frontier)
        writer.append(root)
        return Blake2b.hash(writer.bytes)
    }
}
