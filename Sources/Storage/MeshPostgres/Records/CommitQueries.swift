// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Reads commits (signed batches of records) from the table `batch`, without their records. To read
/// from many logs at once, a query joins its inputs as a table `u`.
struct CommitQueries {
    private static let columns: SQL = "scope, author, first, last, header, signature, proof, parity"

    let session: Session

    private func rows(overlapping spans: [Span], limit: Int? = nil) -> Deferred<[Row]> {
        // The commits of a log do not overlap, so only one can start before a span and reach it.
        session.queue(
            for: spans,
            """
            SELECT b.* FROM \(SQL.inputTable(spans)), LATERAL (
                SELECT \(Self.columns) FROM holdfast.batch WHERE \(session.matchesInputLog)
                AND first <= u.high AND last >= u.low AND first >= coalesce((
                    SELECT first FROM holdfast.batch WHERE \(session.matchesInputLog)
                    AND first <= u.low ORDER BY first DESC LIMIT 1), u.low)
                ORDER BY first LIMIT \(nullable: limit)) b
            """)
    }

    /// The commits that overlap spans, each once, ascending.
    func overlapping(_ spans: [Span]) -> Deferred<[StoredCommit]> {
        rows(overlapping: spans).map { rows in
            var seen: Set<LogSlot> = []
            return try rows.filter { seen.insert(try $0.slot("first")).inserted }
                .sorted { $0["first"].unsigned < $1["first"].unsigned }.compactMap(verify)
        }
    }

    func page(
        of log: LogName, after sequence: UInt64, limit: Int
    ) throws -> (commits: [StoredCommit], next: UInt64?) {
        guard sequence < Dot.sequenceMax else { return ([], nil) }
        let span = Span(log: log, range: (sequence + 1)...Dot.sequenceMax)
        let rows = try rows(overlapping: [span], limit: limit).get()
        let next =
            rows.count < limit ? nil : rows.last.map { max($0["first"].unsigned, sequence + 1) }
        return (try rows.compactMap(verify), next)
    }

    func nearest(to slots: [LogSlot], isBefore: Bool) -> Deferred<[LogSlot: StoredCommit]> {
        let side: SQL =
            isBefore ? "first < u.number ORDER BY first DESC" : "first > u.number ORDER BY first"
        return session.queue(
            for: slots,
            """
            SELECT b.*, u.number FROM \(SQL.inputTable(slots)), LATERAL (
                SELECT \(Self.columns) FROM holdfast.batch
                WHERE \(session.matchesInputLog) AND \(side) LIMIT 1) b
            """
        ).map { rows in
            try rows.reduce(into: [:]) { $0[try $1.slot("number")] = try verify($1) }
        }
    }

    /// The next commits of a scrub. The cursor holds a log's number and a sequence number.
    func page(
        after cursor: ScrubCursor, limit: Int
    ) throws -> (commits: [StoredCommit], next: ScrubCursor?) {
        guard cursor.numbers.count == 3 else { return ([], nil) }
        let (number, first) = (cursor.numbers[0], cursor.numbers[1])
        let rows = try session.rows(
            """
            SELECT b.*, u.number AS log_number FROM holdfast.log u, LATERAL (
                SELECT \(Self.columns) FROM holdfast.batch WHERE \(session.matchesInputLog)
                AND first > CASE u.number WHEN \(number) THEN \(first) ELSE 0 END
                ORDER BY first LIMIT \(limit)) b
            WHERE u.store = \(session.store) AND u.number >= \(number)
            ORDER BY u.number, b.first LIMIT \(limit)
            """)
        var commits: [StoredCommit] = []
        var records = 0
        for (index, row) in rows.enumerated() {
            if let commit = try verify(row) {
                commits.append(commit)
                records += commit.header.count
            }
            if index + 1 == limit || records >= StoreLimits.recordsPerScrub {
                let numbers: [UInt64] = [row["log_number"].unsigned, row["first"].unsigned, 0]
                return (commits, ScrubCursor(numbers: numbers))
            }
        }
        return (commits, nil)
    }

    private func verify(_ row: Row) throws -> StoredCommit? {
        let (log, first, last) = (try row.log(), row["first"].unsigned, row["last"].unsigned)
        var reader = WireReader(row["proof"].bytes)
        guard let header = try? CommitHeader(decoding: row["header"].bytes), header.log == log,
            (header.first, header.last) == (first, last),
            let signature = Signature(row["signature"].bytes),
            let proof = try? CommitProof(from: &reader, count: header.count),
            let parity = LeafParity(stored: row["parity"].bytes, count: header.count)
        else {
            let furthest = first &+ UInt64(CommitHeader.recordsMax - 1)
            session.corruptItems.insert(.commit(log, first...max(first, min(last, furthest))))
            return nil
        }
        return StoredCommit(
            header: header, signature: signature, proof: proof, parity: parity, rows: [:])
    }
}
