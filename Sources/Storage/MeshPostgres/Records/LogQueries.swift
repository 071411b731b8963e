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
    struct End {
        let log: LogName
        /// The header of the log's last commit.
        let signed: SignedHeader
        /// Its `evidence` is not filled in.
        var head: LogHead
    }

    let session: Session

    /// Matches lineage summaries. A summary records where a node's old logs end, so that those can
    /// be deleted. It is stored as a log whose generation has the top 16 bits (bytes 39, 40) set.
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
            (SELECT sequence FROM holdfast.hole WHERE \(sameLog) ORDER BY sequence LIMIT 1),
            \(firstHeader) FROM \(session.logs) l WHERE \(condition)
            """
    }

    func ends(where condition: SQL) -> Deferred<[End]> {
        session.queue(select(where: condition)).map { try $0.compactMap(verify) }
    }

    func ends(of logs: [LogName]) -> Deferred<[End]> {
        session.queue(
            for: logs,
            """
            SELECT e.* FROM \(SQL.batch(logs)),
            LATERAL (\(select(where: session.withinEach)) OFFSET 0) e
            """
        ).map { try $0.compactMap(verify) }
    }

    /// Reads the heads of all logs of each given node and scope. Every ID gets an entry.
    func families(_ names: [LogFamilyID]) -> Deferred<[LogFamilyID: LogFamily]> {
        let members: SQL =
            "store = \(session.store) AND scope = u.scope AND author BETWEEN u.low AND u.high"
        let logs = session.queue(
            for: names,
            """
            SELECT e.* FROM \(SQL.batch(names)),
            LATERAL (\(select(where: members, withFirstCommit: true)) OFFSET 0) e
            """)
        let evidence = session.queue(
            for: names,
            """
            SELECT e.* FROM \(SQL.batch(names)), LATERAL (\(selectEvidence(where: members))) e
            """)
        return Deferred {
            var heads = Dictionary(names.map { ($0, [WriterGeneration: LogHead]()) }) { first, _ in
                first
            }
            for row in try logs.get() {
                guard var end = try verify(row) else { continue }
                // A log's first commit lists the earlier logs that it continues.
                let last = end.signed.header
                let first = last.first == 1 ? last : try? CommitHeader(decoding: row.bytes(7))
                end.head.inherits = first?.inherits ?? []
                end.head.hasFirstCommit = first != nil
                heads[end.log.family]?[end.log.author.generation] = end.head
            }
            for (log, headers) in try verifyEvidence(try evidence.get()) {
                heads[log.family]?[log.author.generation, default: .none].evidence = forkEvidence(
                    by: headers)
            }
            return heads.mapValues(LogFamily.init)
        }
    }

    /// The logs of a node that have records, with their frontiers.
    func frontiers(of node: NodeID) -> Deferred<[LogName: UInt64]> {
        session.queue(
            """
            SELECT scope, author, frontier FROM \(session.logs) l WHERE store = \(session.store)
            AND substring(author FOR 32) = \(node.array) AND frontier > 0
            """
        ).map { try $0.reduce(into: [:]) { $0[try $1.log()] = $1.unsigned(2) } }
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
            guard let header = try? CommitHeader(decoding: row.bytes(2)),
                try header.log == row.log(), let signature = Signature(row.bytes(3)),
                header.isSigned(signature, in: session.mesh)
            else { return }
            all[header.log, default: []].append(SignedHeader(header, signature))
        }
    }

    private func verify(_ row: Row) throws -> End? {
        let log = try row.log()
        guard let header = try? CommitHeader(decoding: row.bytes(3)), header.log == log,
            let signature = Signature(row.bytes(4))
        else {
            session.corruptItems.insert(.head(log))
            return nil
        }
        let head = LogHead(
            frontier: row.unsigned(2), id: row.digest(5), inherits: [],
            firstHole: row.isNull(6) ? nil : max(row.unsigned(6), 1))
        return End(log: log, signed: SignedHeader(header, signature), head: head)
    }
}

extension LogName {
    var family: LogFamilyID { LogFamilyID(scope: scope, node: author.node) }
}
