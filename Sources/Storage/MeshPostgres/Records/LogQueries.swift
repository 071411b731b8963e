// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules

/// Reads where logs end (their heads), and the signed commit headers that prove forks.
///
/// A node has one log per scope and writer generation. The column `author` holds the 32-byte node
/// ID and the 8-byte little-endian generation. A query for many logs joins its inputs as a table
/// `u`, and `LATERAL (… OFFSET 0)` forces one index lookup per input.
struct LogQueries {
    struct HeadRow {
        let log: LogName
        /// The header of the log's last commit.
        let signed: SignedHeader
        /// Its `evidence` is not filled in.
        var head: LogHead
    }

    let session: Session

    /// Matches *summaries*. A summary records where a node's old logs end, so that the old logs can
    /// be deleted. A summary is stored as a log whose generation has the top 16 bits set. Those
    /// bits are bytes 39 and 40 of `author`.
    static let isSummary: SQL = "substring(author FROM 39) = '\\xffff'::bytea"

    /// Selects the heads of the matching logs, each with its first corrupt record (from `hole`) and
    /// optionally its first commit (from `batch`).
    private func select(where condition: SQL, withFirstCommit: Bool = false) -> SQL {
        let sameLog: SQL = "store = l.store AND scope = l.scope AND author = l.author"
        let firstHeader: SQL =
            withFirstCommit
            ? "(SELECT header FROM holdfast.batch WHERE \(sameLog) AND first = 1)" : "NULL::bytea"
        return """
            SELECT scope, author, frontier, header, signature, head,
            (SELECT sequence FROM holdfast.hole WHERE \(sameLog) ORDER BY sequence LIMIT 1)
            AS first_corrupt, \(firstHeader) AS first_header FROM \(session.logs) l WHERE \(condition)
            """
    }

    func headRows(where condition: SQL) -> Deferred<[HeadRow]> {
        session.queue(select(where: condition)).map { try $0.compactMap(verify) }
    }

    func headRows(of logs: [LogName]) -> Deferred<[HeadRow]> {
        session.queue(
            for: logs,
            """
            SELECT e.* FROM \(SQL.inputTable(logs)),
            LATERAL (\(select(where: session.matchesInputLog)) OFFSET 0) e
            """
        ).map { try $0.compactMap(verify) }
    }

    /// Reads the heads of all logs of each given node and scope. Every ID gets an entry.
    func logsByNode(_ ids: [NodeLogsID]) -> Deferred<[NodeLogsID: NodeLogs]> {
        let ofInputNode: SQL =
            "store = \(session.store) AND scope = u.scope AND author BETWEEN u.low AND u.high"
        let logs = session.queue(
            for: ids,
            """
            SELECT e.* FROM \(SQL.inputTable(ids)),
            LATERAL (\(select(where: ofInputNode, withFirstCommit: true)) OFFSET 0) e
            """)
        let evidence = session.queue(
            for: ids,
            """
            SELECT e.* FROM \(SQL.inputTable(ids)), LATERAL (\(selectEvidence(where: ofInputNode))) e
            """)
        return Deferred {
            var heads: [NodeLogsID: [WriterGeneration: LogHead]] = [:]
            for id in ids { heads[id] = [:] }
            for row in try logs.get() {
                guard var headRow = try verify(row) else { continue }
                // A log's first commit lists the earlier logs that it continues.
                let last = headRow.signed.header
                let first =
                    last.first == 1 ? last : try? CommitHeader(decoding: row["first_header"].bytes)
                headRow.head.lineage = first?.inherits ?? []
                headRow.head.hasFirstCommit = first != nil
                heads[headRow.log.nodeLogs]?[headRow.log.author.generation] = headRow.head
            }
            for (log, headers) in try verifyEvidence(try evidence.get()) {
                heads[log.nodeLogs]?[log.author.generation, default: .none].evidence = forkEvidence(
                    by: headers)
            }
            return heads.mapValues(NodeLogs.init)
        }
    }

    func frontiers(of node: NodeID) -> Deferred<[LogName: UInt64]> {
        session.queue(
            """
            SELECT scope, author, frontier FROM \(session.logs) l WHERE store = \(session.store)
            AND substring(author FOR 32) = \(node.array) AND frontier > 0
            """
        ).map { try $0.reduce(into: [:]) { $0[try $1.log()] = $1["frontier"].unsigned } }
    }

    func evidence(where condition: SQL) -> Deferred<[LogName: [SignedHeader]]> {
        session.queue(selectEvidence(where: condition)).map(verifyEvidence)
    }

    func forkEvidence(by headers: [SignedHeader]?) -> LogHead.Evidence? {
        LogHead.Evidence(headers?.map(\.header) ?? [], in: session.mesh)
    }

    private func selectEvidence(where condition: SQL) -> SQL {
        """
        SELECT scope, author, header, signature FROM holdfast.evidence WHERE \(condition)
        ORDER BY scope, author, rank
        """
    }

    private func verifyEvidence(_ rows: [Row]) throws -> [LogName: [SignedHeader]] {
        try rows.reduce(into: [:]) { all, row in
            guard let header = try? CommitHeader(decoding: row["header"].bytes),
                try header.log == row.log(), let signature = Signature(row["signature"].bytes),
                header.isSigned(signature, in: session.mesh)
            else { return }
            all[header.log, default: []].append(SignedHeader(header, signature))
        }
    }

    private func verify(_ row: Row) throws -> HeadRow? {
        let log = try row.log()
        guard let header = try? CommitHeader(decoding: row["header"].bytes), header.log == log,
            let signature = Signature(row["signature"].bytes)
        else {
            session.corruptItems.insert(.head(log))
            return nil
        }
        let head = LogHead(
            frontier: row["frontier"].unsigned, id: row["head"].digest, lineage: [],
            firstCorrupt: row["first_corrupt"].isNull ? nil : max(row["first_corrupt"].unsigned, 1))
        return HeadRow(log: log, signed: SignedHeader(header, signature), head: head)
    }
}

extension LogName {
    var nodeLogs: NodeLogsID { NodeLogsID(scope: scope, node: author.node) }
}
