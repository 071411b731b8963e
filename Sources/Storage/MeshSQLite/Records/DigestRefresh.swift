// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshSQL

/// Recomputes the nodes of the logs' Merkle trees above the leaves that have changed.
///
/// A write only marks its leaf in the table `dirty`. Hashes are computed in a batch when
/// anti-entropy needs them. Until the result is persisted, readers overlay it on the stored trees.
///
/// In SQL, `place` is a node's index in its level, `sum` a checksum, and `gone` NULL if live.
struct DigestRefresh {
    struct NodeKey: Hashable, Comparable {
        let log: LogKey
        let level: Int
        let index: UInt64

        static func < (lhs: NodeKey, rhs: NodeKey) -> Bool {
            (lhs.log, lhs.level, lhs.index) < (rhs.log, rhs.level, rhs.index)
        }

        func checksum(_ hash: Digest) -> UInt64 {
            Checksums.subtree(log, level, index: index, hash: hash)
        }
    }

    /// The new state of a changed log. A removed log has nil in `logs`.
    struct Log {
        let frontier: UInt64
        let root: Digest
    }

    private(set) var hashes: [NodeKey: Digest] = [:]
    private(set) var logs: [LogKey: Log?] = [:]

    init() {}

    init(_ db: Database) throws {
        var leaves: [LogKey: [UInt64]] = [:]
        try db.each("SELECT scope, author, leaf FROM dirty ORDER BY scope, author, leaf") { row in
            leaves[row.logKey, default: []].append(row["leaf"].sequence)
            return true
        }
        for (log, indices) in leaves { try refresh(db, log, leaves: indices) }
    }

    func persist(_ db: Database) throws {
        // Primary key order writes each page once, and makes the writes deterministic.
        for (node, hash) in hashes.sorted(by: { $0.key < $1.key }) {
            let key: [SQLValue] = [
                .int(node.log.scope), .int(node.log.author), .int(Int64(node.level)),
                .sequence(node.index),
            ]
            if hash == .zero {
                try db.run(
                    "DELETE FROM node WHERE scope = ? AND author = ? AND level = ? AND place = ?",
                    list: key)
            } else {
                try db.run(
                    "INSERT OR REPLACE INTO node VALUES(?, ?, ?, ?, ?, ?)", key[0], key[1], key[2],
                    key[3], .fixed(hash), .bits(node.checksum(hash)))
            }
        }
        for (log, state) in logs.sorted(by: { $0.key < $1.key }) {
            guard let state else {
                try db.run("DELETE FROM root WHERE scope = ? AND author = ?", list: log.values)
                continue
            }
            try db.run(
                "INSERT OR REPLACE INTO root VALUES(?, ?, ?, ?)", .int(log.scope),
                .int(log.author), .fixed(state.root), .bits(Checksums.root(log, state.root)))
        }
        try db.run("DELETE FROM dirty")
    }

    private mutating func refresh(_ db: Database, _ log: LogKey, leaves: [UInt64]) throws {
        for leaf in leaves {
            hashes[NodeKey(log: log, level: 0, index: leaf)] = try Self.leafHash(
                db, log, leaf: leaf)
        }
        let frontier = try SQLiteLogs.frontier(of: log, db)
        // A record that arrived out of order can lie beyond `frontier`, the end of the log. Nothing
        // marks the record's leaf again when the log catches up, so hash the leaf's ancestors now.
        let height = DigestTree.height(of: frontier ?? 0)
        let last = leaves.last ?? 0
        let highest = DigestTree.height(of: max(frontier ?? 0, (last + 1) * DigestTree.leafSpan))
        var changed = leaves
        for level in stride(from: 1, through: highest, by: 1) {
            // Include the leftmost node of each level, which is new if the tree has grown.
            var parents: [UInt64] = [0]
            for index in changed where parents.last != index / DigestTree.fanOut {
                parents.append(index / DigestTree.fanOut)
            }
            for parent in parents {
                let children = try children(db, log, level: level, index: parent)
                hashes[NodeKey(log: log, level: level, index: parent)] =
                    DigestTree.hash(index: parent, children: children)
            }
            changed = parents
        }
        guard let frontier else { return logs[log] = .some(nil) }
        let top = NodeKey(log: log, level: height, index: 0)
        let root: Digest = try hashes[top] ?? Self.storedHash(of: top, db) ?? computed(db, top)
        logs[log] = Log(frontier: frontier, root: root)
    }

    static func leafHash(_ db: Database, _ log: LogKey, leaf: UInt64) throws -> Digest {
        DigestTree.hash(leaf: leaf, records: try live(db, log, leaf: leaf))
    }

    /// The live records of a leaf, except those that the table `damage` lists for refetching.
    static func live(
        _ db: Database, _ log: LogKey, leaf: UInt64
    ) throws -> [(offset: UInt8, id: Digest)] {
        let first = leaf * DigestTree.leafSpan + 1
        let range: [SQLValue] = log.values(in: first...(first + DigestTree.leafSpan - 1))
        // A corrupt index may lead to rows of another leaf.
        func offset(_ sequence: UInt64) -> UInt8? {
            sequence &- first < DigestTree.leafSpan
                ? UInt8(exactly: sequence &- first) : nil
        }
        let records: [(offset: UInt8, id: Digest)] = try db.rows(
            """
            SELECT sequence, id FROM record WHERE scope = ? AND author = ?
            AND sequence BETWEEN ? AND ? AND gone IS NULL ORDER BY sequence
            """, list: range
        ) { row -> (offset: UInt8, id: Digest)? in
            offset(row["sequence"].sequence).map { (offset: $0, id: row["id"].digest) }
        }.compactMap(\.self)
        let damaged: [UInt8?] = try db.rows(
            """
            SELECT sequence FROM damage WHERE scope = ? AND author = ?
            AND sequence BETWEEN ? AND ?
            """, list: range
        ) { offset($0.only.sequence) }
        return damaged.isEmpty ? records : records.filter { !damaged.contains($0.offset) }
    }

    /// The hashes of a node's children. Recomputed ones take precedence over stored ones.
    func children(_ db: Database, _ log: LogKey, level: Int, index: UInt64) throws -> [Digest] {
        let first = index * DigestTree.fanOut
        var children = [Digest](repeating: .zero, count: Int(DigestTree.fanOut))
        var corrupt: [NodeKey] = []
        try db.each(
            """
            SELECT place AS node_index, hash, sum AS checksum FROM node
            WHERE scope = ? AND author = ? AND level = ? AND place BETWEEN ? AND ?
            """,
            list: [
                .int(log.scope), .int(log.author), .int(Int64(level - 1)), .sequence(first),
                .sequence(first + DigestTree.fanOut - 1),
            ]
        ) { row in
            let node = NodeKey(log: log, level: level - 1, index: row["node_index"].sequence)
            let hash = row["hash"].digest
            guard node.index >= first, node.index - first < DigestTree.fanOut else { return true }
            children[Int(node.index - first)] = hash
            if node.checksum(hash) != row["checksum"].bits { corrupt.append(node) }
            return true
        }
        for node in corrupt { children[Int(node.index - first)] = try computed(db, node) }
        if hashes.isEmpty { return children }
        for offset in children.indices {
            let node = NodeKey(log: log, level: level - 1, index: first + UInt64(offset))
            if let hash = hashes[node] { children[offset] = hash }
        }
        return children
    }

    /// Returns nil if the node's row is corrupt. A node without a row has the hash zero.
    static func storedHash(of node: NodeKey, _ db: Database) throws -> Digest? {
        let row = try db.first(
            """
            SELECT hash, sum AS checksum FROM node
            WHERE scope = ? AND author = ? AND level = ? AND place = ?
            """, .int(node.log.scope), .int(node.log.author), .int(Int64(node.level)),
            .sequence(node.index)
        ) { (hash: $0["hash"].digest, sum: $0["checksum"].bits) }
        guard let row else { return .zero }
        return node.checksum(row.hash) == row.sum ? row.hash : nil
    }

    /// Recomputes a lost or corrupt node from the level below it.
    private func computed(_ db: Database, _ node: NodeKey) throws -> Digest {
        node.level == 0
            ? try Self.leafHash(db, node.log, leaf: node.index)
            : DigestTree.hash(
                index: node.index,
                children: try children(db, node.log, level: node.level, index: node.index))
    }
}

extension DigestRefresh {
    /// Computes only the root, for a log whose stored root is lost.
    init(rootOf log: LogKey, _ db: Database) throws {
        self.init()
        guard let frontier = try SQLiteLogs.frontier(of: log, db) else { return }
        let top = NodeKey(log: log, level: DigestTree.height(of: frontier), index: 0)
        let root: Digest = try computed(db, top)
        logs[log] = Log(frontier: frontier, root: root)
    }
}
