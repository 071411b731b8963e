// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshSQL

/// Reads and caches where each of a node's logs in one scope ends (its *head*).
///
/// A node starts a new log with each writer generation (`life` in SQL), so it may have many. One
/// query reads all ordinary logs. A log is read separately if it has corrupt rows, or rows in the
/// table `evidence`, which holds signed proof of a fork or of the log's length.
struct NodeLogsReader {
    let snapshot: SQLiteSnapshot
    let id: NodeLogsID

    private var db: Database { snapshot.db }

    /// Selects a log's head and its first commit, which lists the earlier logs that it continues.
    private static let columns = """
        SELECT author.id AS author, life AS generation, frontier, log.header, log.signature, head,
        log.sum AS checksum, last, batch.header AS first_header, batch.signature AS first_signature,
        proof, parity, batch.sum AS first_checksum,
        EXISTS (SELECT 1 FROM damage WHERE scope = ?1 AND author = author.id) AS needs_refetch
        """
    private static let conditions = """
        LEFT JOIN batch ON batch.scope = ?1 AND batch.author = author.id AND first = 1
        WHERE log.scope = ?1 AND log.author = author.id AND node = ?2
        """
    private static let byGenerations = "\(columns) FROM author CROSS JOIN log \(conditions)"
    private static let byLogs = "\(columns) FROM log CROSS JOIN author \(conditions)"

    func read() throws -> NodeLogs {
        let caches = snapshot.caches
        guard let scope = try caches.scopeID(db, id.scope) else { return NodeLogs([:]) }
        if let stale = caches.logsByNode.staleGenerations(of: id) {
            var changed: [WriterGeneration: LogHead?] = [:]
            for generation in stale { changed[generation] = .some(try head(of: generation)) }
            if let nodeLogs = caches.logsByNode.refresh(id, with: changed) { return nodeLogs }
        }
        let nodeLogs = NodeLogs(try heads(in: scope))
        caches.logsByNode.store(nodeLogs, as: id)
        return nodeLogs
    }

    private func heads(in scope: Int64) throws -> [WriterGeneration: LogHead] {
        var heads: [WriterGeneration: LogHead] = [:]
        var needSeparateRead = Set(
            try db.rows(
                """
                SELECT DISTINCT life FROM evidence CROSS JOIN author
                WHERE scope = ? AND author.id = evidence.author AND node = ?
                """, .int(scope), .fixed(id.node)
            ) { WriterGeneration($0.only.bits) })
        try db.each(try query(in: scope), list: [.int(scope), .fixed(id.node)]) { row in
            let generation = WriterGeneration(row["generation"].bits)
            heads[generation] = intactHead(
                row, of: generation, LogKey(scope: scope, author: row["author"].int))
            if heads[generation] == nil { needSeparateRead.insert(generation) }
            return true
        }
        for generation in needSeparateRead { heads[generation] = try head(of: generation) }
        return heads
    }

    /// Picks the smaller table for the outer loop. A node gains a writer generation with each
    /// reboot, and a shared scope has logs of the whole fleet.
    private func query(in scope: Int64) throws -> String {
        let hasFewerLogs = try db.first(
            """
            WITH lives(count) AS MATERIALIZED (SELECT count(*) FROM author WHERE node = ?2)
            SELECT NOT EXISTS (
                SELECT 1 FROM log WHERE scope = ?1 LIMIT 1 OFFSET (SELECT count FROM lives))
            """, .int(scope), .fixed(id.node)
        ) { $0.only.int != 0 }
        return hasFewerLogs == true ? Self.byLogs : Self.byGenerations
    }

    /// Returns nil if the head, the first commit or a record is missing or corrupt.
    private func intactHead(_ row: SQLRow, of generation: WriterGeneration, _ key: LogKey)
        -> LogHead?
    {
        guard row["needs_refetch"].int == 0, !row["last"].isNull, Checksums.isIntactHead(key, row)
        else { return nil }
        let header = row["first_header"].bytes
        let checksum = Checksums.commit(
            key, 1, last: row["last"].sequence, header: header,
            signature: row["first_signature"].bytes, proof: row["proof"].bytes,
            parity: row["parity"].bytes)
        guard checksum == row["first_checksum"].bits,
            let first = try? CommitHeader(decoding: header), first.log == log(of: generation)
        else { return nil }
        return LogHead(
            frontier: row["frontier"].sequence, id: row["head"].digest, lineage: first.inherits)
    }

    /// Reads one log, and reports its corrupt rows. Nil if it has neither a head nor evidence.
    private func head(of generation: WriterGeneration) throws -> LogHead? {
        let log = log(of: generation)
        guard let key = try snapshot.caches.key(db, log) else { return nil }
        let forkEvidence = LogHead.Evidence(
            try snapshot.evidence(of: log).map(\.header), in: snapshot.mesh)
        guard let row = try snapshot.verifier.logRow(key, log) else {
            return forkEvidence.map { LogHead(frontier: 0, id: .zero, lineage: [], evidence: $0) }
        }
        let first =
            row.header.first == 1
            ? row.header
            : try snapshot.verifier.commits(of: log, key, overlapping: 1...1).first?.header
        var head = LogHead(
            frontier: row.frontier, id: row.head, lineage: first?.inherits ?? [],
            evidence: forkEvidence,
            firstCorrupt: try snapshot.logHeads.firstCorrupt(key))
        head.hasFirstCommit = first != nil
        return head
    }

    private func log(of generation: WriterGeneration) -> LogName {
        LogName(scope: id.scope, author: Author(node: id.node, generation: generation))
    }
}
