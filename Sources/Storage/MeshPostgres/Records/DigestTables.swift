// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules

/// The logs' Merkle trees. A write only marks its leaf dirty; `refresh` computes the hashes.
///
/// Each query joins its inputs as a table `u`, in which `number` is a leaf's index and `place` is a
/// tree node's index within its level. `OFFSET 0` forces one index lookup per input.
struct DigestTables {
    struct TreeNode: Hashable {
        let log: LogName
        let level: Int
        let index: UInt64

        init(_ log: LogName, _ level: Int, at index: UInt64) {
            (self.log, self.level, self.index) = (log, level, index)
        }

        var children: [TreeNode] {
            (0..<DigestTree.fanOut).map {
                TreeNode(log, level - 1, at: index &* DigestTree.fanOut &+ $0)
            }
        }
    }

    /// A log as anti-entropy compares it.
    enum LogDigest: Sendable {
        case log(Scope, LogState)
        /// A log without records, whose header lists the ends of a node's earlier logs.
        case lineageSummary(CommitHeader)
        case removed(LogName)
    }

    let session: Session

    /// Every log with its stored root, which is stale if the log has dirty leaves.
    func logDigests() -> Deferred<[LogDigest]> {
        session.queue(
            """
            SELECT scope, author, frontier, root,
            CASE WHEN \(LogQueries.isSummary) THEN header END AS summary
            FROM \(session.logs) l WHERE store = \(session.store)
            """
        ).map { rows in
            try rows.map { row in
                let log = try row.log()
                if let header = try? CommitHeader(decoding: row["summary"].bytes) {
                    return .lineageSummary(header)
                }
                let root: Digest = row["root"].digest
                let state = LogState(
                    author: log.author, frontier: row["frontier"].unsigned, root: root)
                // A summary gets here only if its header is corrupt, so treat it as absent.
                return log.author.generation.isSummary ? .removed(log) : .log(log.scope, state)
            }
        }
    }

    func dirtyLeaves() -> Deferred<[LogSlot]> {
        session.queue(
            "SELECT scope, author, leaf FROM holdfast.dirty WHERE store = \(session.store)"
        ).map { try $0.map { try $0.slot("leaf") } }
    }

    /// Reads the hashes of the current records (`share IS NULL`) in each leaf, in order. Corrupt
    /// records (table `hole`) are omitted, so that anti-entropy sees a difference and refetches.
    func records(in leaves: [LogSlot]) -> Deferred<[LogSlot: [(offset: UInt8, id: Digest)]]> {
        let span = DigestTree.leafSpan
        // Bounded: PostgreSQL does this arithmetic, on the leaves of valid sequence numbers.
        let inLeaf: SQL = """
            \(session.matchesInputLog) AND sequence BETWEEN u.number * \(span) + 1
            AND u.number * \(span) + \(span)
            """
        return session.queue(
            for: leaves,
            """
            SELECT u.*, (SELECT string_agg(int8send(sequence) || id, '' ORDER BY sequence)
                FROM holdfast.record WHERE \(inLeaf) AND share IS NULL
                AND sequence NOT IN (SELECT sequence FROM holdfast.hole WHERE \(inLeaf))) AS records
            FROM \(SQL.inputTable(leaves))
            """
        ).map { rows in
            try rows.reduce(into: [:]) { all, row in
                var reader = WireReader(row["records"].bytes)
                var records: [(offset: UInt8, id: Digest)] = []
                while let sequence = try? reader.u64().byteSwapped,
                    let id: Digest = try? reader.bytes32()
                {
                    records.append((UInt8((sequence &- 1) % span), id))
                }
                all[try row.slot("number")] = records
            }
        }
    }

    /// The stored children of nodes. Empty subtrees are absent.
    func children(of parents: [TreeNode]) -> Deferred<[TreeNode: Digest]> {
        session.queue(
            for: parents,
            """
            SELECT d.* FROM unnest(\(Self.columns(of: parents))) u(level, place, scope, author),
            LATERAL (SELECT scope, author, level, place AS node_index, hash FROM holdfast.digest
                WHERE \(session.matchesInputLog) AND level = u.level - 1
                AND place >= u.place * \(DigestTree.fanOut)
                AND place < (u.place + 1) * \(DigestTree.fanOut) OFFSET 0) d
            """
        ).map { rows in
            try rows.reduce(into: [:]) {
                $0[TreeNode(try $1.log(), $1["level"].int, at: $1["node_index"].unsigned)] =
                    $1["hash"].digest
            }
        }
    }

    /// Recomputes the trees above the dirty leaves of scopes.
    func refresh(_ scopes: [Scope]) throws -> [LogDigest] {
        let leaves = try session.rows(
            """
            DELETE FROM holdfast.dirty WHERE store = \(session.store)
            AND scope = ANY(\(each: scopes)) RETURNING scope, author, leaf
            """
        ).map { try $0.slot("leaf") }
        let byLog = Dictionary(grouping: leaves, by: \.log)
        let leafRecords = records(in: leaves)
        let headRows = try LogQueries(session: session).headRows(of: Array(byLog.keys)).get()
        let frontiers = Dictionary(headRows.map { ($0.log, $0.head.frontier) }) { first, _ in first
        }
        let parents = byLog.flatMap { log, leaves in
            Self.ancestors(of: leaves.map(\.number), in: log, frontier: frontiers[log] ?? 0)
        }
        let stored = try children(of: parents).get()
        var computed: [TreeNode: Digest] = [:]
        for (leaf, records) in try leafRecords.get() {
            computed[TreeNode(leaf.log, 0, at: leaf.number)] =
                DigestTree.hash(leaf: leaf.number, records: records)
        }
        func hash(_ node: TreeNode) -> Digest { computed[node] ?? stored[node] ?? .zero }
        for parent in parents {
            let children = parent.children.map(hash)
            computed[parent] = DigestTree.hash(index: parent.index, children: children)
        }
        let roots = headRows.map {
            hash(TreeNode($0.log, DigestTree.height(of: $0.head.frontier), at: 0))
        }
        save(computed, roots: roots, of: headRows.map(\.log))
        let present: [LogDigest] = zip(headRows, roots).map { headRow, root in
            let state = LogState(
                author: headRow.log.author, frontier: headRow.head.frontier, root: root)
            return headRow.log.author.generation.isSummary
                ? .lineageSummary(headRow.signed.header) : .log(headRow.log.scope, state)
        }
        let removed = byLog.keys.filter { frontiers[$0] == nil }.map(LogDigest.removed)
        return removed + present
    }

    /// Returns the inner nodes to recompute, lowest first.
    ///
    /// The tree may have grown taller, so the leftmost node of each level is always included. A
    /// leaf may lie past `frontier`, the log's last sequence number. Nothing marks that leaf dirty
    /// again when `frontier` advances, so the leaf's ancestors are included now.
    private static func ancestors(of leaves: [UInt64], in log: LogName, frontier: UInt64)
        -> [TreeNode]
    {
        let end = max(frontier, ((leaves.max() ?? 0) &+ 1) &* DigestTree.leafSpan)
        var indexes = Set(leaves + [0])
        return (1...max(1, DigestTree.height(of: end))).flatMap { level in
            indexes = Set(indexes.map { $0 / DigestTree.fanOut })
            return indexes.map { TreeNode(log, level, at: $0) }
        }
    }

    private func save(_ hashes: [TreeNode: Digest], roots: [Digest], of logs: [LogName]) {
        let empty = hashes.filter { $0.value == .zero }.map(\.key)
        session.queue(
            for: empty,
            """
            DELETE FROM holdfast.digest d
            USING unnest(\(Self.columns(of: empty))) u(level, place, scope, author)
            WHERE d.store = \(session.store) AND d.scope = u.scope AND d.author = u.author
            AND d.level = u.level AND d.place = u.place
            """)
        let nonEmpty = hashes.filter { $0.value != .zero }
        session.queue(
            for: nonEmpty,
            """
            INSERT INTO holdfast.digest AS d SELECT \(session.store), * FROM unnest(
            \(Self.columns(of: Array(nonEmpty.keys))), \(each: nonEmpty.values.map(\.array)))
            ON CONFLICT (store, scope, author, level, place)
            DO UPDATE SET hash = excluded.hash WHERE d.hash <> excluded.hash
            """)
        session.queue(
            for: logs,
            """
            UPDATE holdfast.log l SET root = u.root
            FROM unnest(\(SQL.columns(of: logs)), \(each: roots.map(\.array))) u(scope, author, root)
            WHERE l.store = \(session.store) AND l.scope = u.scope AND l.author = u.author
            """)
    }

    private static func columns(of nodes: [TreeNode]) -> SQL {
        """
        \(each: nodes.map(\.level)), \(each: nodes.map(\.index)),
        \(SQL.columns(of: nodes.map(\.log)))
        """
    }
}
