// SPDX-License-Identifier: Apache-2.0

internal import MeshReplication
internal import MeshSQL
internal import MeshStore

/// Records in the table `dirty` which Merkle tree leaves have changed since they were hashed.
///
/// Most writes fall in a leaf that is marked already, so a cache avoids repeating the `INSERT`.
struct DirtyLeaves {
    private struct Leaf: Hashable {
        let log: LogKey
        let leaf: UInt64
    }

    private var marked: Set<Leaf> = []
    private var last: Leaf?
    private(set) var count: Int

    init(count: Int) { self.count = count }

    /// Call once the trees are stored and the table is empty.
    mutating func clear() { self = DirtyLeaves(count: 0) }

    /// Drops the cache after a rollback or a repair, and assumes that some leaf is dirty.
    mutating func invalidate() { self = DirtyLeaves(count: max(count, 1)) }

    mutating func trim() {
        if marked.count > 16 * StoreLimits.cacheEntries { self = DirtyLeaves(count: count) }
    }

    mutating func mark(_ log: LogKey, _ range: ClosedRange<UInt64>, db: Database) throws {
        // A corrupt row may have any sequence number, including 0.
        let first = DigestTree.leaf(of: max(range.lowerBound, 1))
        for leaf in first...DigestTree.leaf(of: max(range.upperBound, 1)) {
            try mark(log, leaf * DigestTree.leafSpan + 1, db: db)
        }
    }

    mutating func mark(_ log: LogKey, _ sequence: UInt64, db: Database) throws {
        let leaf = Leaf(log: log, leaf: DigestTree.leaf(of: max(sequence, 1)))
        // Consecutive writes usually fall in the same leaf.
        if leaf == last { return }
        last = leaf
        guard marked.insert(leaf).inserted else { return }
        count += 1
        try db.run(
            "INSERT OR IGNORE INTO dirty VALUES(?, ?, ?)", .int(log.scope), .int(log.author),
            .sequence(leaf.leaf))
    }
}
