// SPDX-License-Identifier: Apache-2.0

internal import MeshBasics
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// A record whose bytes match its hash.
struct RecordRow {
    let log: LogName
    let version: RecordVersion
    let bytes: [UInt8]
    let storedByteCount: Int
    let position: FeedPosition
    /// A superseded record is kept under this quota, in case its successor is revoked; nil if live.
    let undoBucket: UndoBucket?
    /// Nil if the record is live.
    let supersededAt: FeedPosition?

    var withPosition: (version: RecordVersion, position: FeedPosition) { (version, position) }
    var withScope: ScopedVersion { ScopedVersion(scope: log.scope, version: version) }
}

/// Reads and verifies records. To look up many at once, a query joins its inputs as a table `u`,
/// and `LATERAL (… OFFSET 0)` forces one index lookup per input.
struct RecordQueries {
    private static let columns: SQL = """
        scope, author, sequence, id, bytes, key, merge, arrival AS position, share AS undo_bucket,
        gone AS superseded_at
        """

    /// The rows that `liveRows` fetches at a time. The unused rest of the last batch is wasted.
    private static let rowsPerBatch: Int = 64

    let session: Session

    /// The records that match a condition, which may end in ORDER BY and LIMIT.
    func matching(_ condition: SQL) -> Deferred<[Row]> {
        session.queue("SELECT \(Self.columns) FROM holdfast.record WHERE \(condition)")
    }

    func verified(where condition: SQL) -> Deferred<[RecordRow]> {
        matching(condition).map { try $0.compactMap(verify) }
    }

    private func lookUp(
        _ entries: some Collection, as inputTable: @autoclosure () -> SQL, where condition: SQL
    ) -> Deferred<[Row]> {
        session.queue(
            for: entries,
            """
            SELECT r.* FROM \(inputTable()), LATERAL (
                SELECT \(Self.columns) FROM holdfast.record WHERE \(condition) OFFSET 0) r
            """)
    }

    /// The live versions of keys. Every key has an entry.
    func versions(
        of names: [KeyName], cache: LiveRecordCache = LiveRecordCache()
    ) -> Deferred<[KeyName: [RecordRow]]> {
        let slots: [LogSlot] = names.flatMap { Array(cache[$0] ?? []) }
        let cached: Deferred<[Row]> = lookUp(
            slots, as: .inputTable(slots),
            where: "\(session.matchesInputLog) AND sequence = u.number")
        let uncached: [KeyName] = names.filter { cache[$0] == nil }
        return lookUp(
            uncached,
            as:
                "unnest(\(each: uncached.map(\.scope)), \(each: uncached.map(\.key.utf8))) u(scope, key)",
            where: "store = \(session.store) AND scope = u.scope AND key = u.key AND gone IS NULL"
        ).map { uncachedRows in
            let rows: [Row] = try uncachedRows + cached.get()
            var versions = Dictionary(names.map { ($0, [RecordRow]()) }) { first, _ in first }
            for row in try rows.compactMap(verify).sorted(by: { $0.position < $1.position }) {
                versions[KeyName(scope: row.log.scope, key: row.version.record.key)]?.append(row)
            }
            return versions
        }
    }

    /// Whether each of the keys has several live versions.
    func haveSiblings(_ names: [KeyName]) throws -> [KeyName: Bool] {
        let numbers: [Int] = try session.rows(
            """
            SELECT number FROM unnest(\(each: names.map(\.scope)), \(each: names.map(\.key.utf8)))
            WITH ORDINALITY u(scope, key, number) WHERE EXISTS (
                SELECT FROM holdfast.record WHERE store = \(session.store) AND scope = u.scope
                AND key = u.key AND gone IS NULL OFFSET 1)
            """
        ).map { $0.only.int }
        let found: Set<Int> = Set(numbers)
        return Dictionary(zip(names, 1...).map { ($0, found.contains($1)) }) { first, _ in first }
    }

    func liveRows(in scope: Scope, _ bound: KeyBound, visit: (VerifiedRow) throws -> Bool) throws {
        var start: KeyBound = bound
        while true {
            let range: SQL =
                switch start {
                case .from(let key): "key >= \(key) ORDER BY key"
                case .before(let key): "key < \(key) ORDER BY key DESC"
                }
            // `WITH TIES` keeps the rows of a key in one batch.
            let rows: [Row] = try matching(
                """
                store = \(session.store) AND scope = \(scope) AND gone IS NULL AND \(range)
                FETCH FIRST (\(Self.rowsPerBatch)) ROWS WITH TIES
                """
            ).get()
            for row in rows {
                if let verified = verified(row, of: try row.log()), try !visit(verified) { return }
            }
            guard rows.count >= Self.rowsPerBatch, let last: Row = rows.last else { return }
            start = start.past(last["key"].bytes)
        }
    }

    private func rows(in spans: [Span]) -> Deferred<[Row]> {
        lookUp(
            spans, as: .inputTable(spans),
            where: "\(session.matchesInputLog) AND sequence BETWEEN u.low AND u.high")
    }

    /// The live and superseded records in spans that may overlap, ascending for each log.
    func records(in spans: [Span]) -> Deferred<[LogName: [RecordRow]]> {
        rows(in: spans).map { rows in
            var seen: Set<LogSlot> = []
            let all = try rows.filter { seen.insert(try $0.slot("sequence")).inserted }
                .sorted { $0["sequence"].unsigned < $1["sequence"].unsigned }.compactMap(verify)
            return Dictionary(grouping: all, by: \.log)
        }
    }

    func withRows(_ commits: [StoredCommit]) -> Deferred<[StoredCommit]> {
        rows(in: commits.map { Span(log: $0.header.log, range: $0.header.range) }).map { rows in
            var states: [LogSlot: StoredCommit.Row] = [:]
            for row in rows {
                let hash = Record.id(of: session.decrypted(row["bytes"].bytes), in: session.mesh)
                states[try row.slot("sequence")] = StoredCommit.Row(
                    id: row["id"].digest, isLive: row["undo_bucket"].isNull,
                    isIntact: hash == row["id"].digest)
            }
            return commits.map { commit in
                var rows: [UInt64: StoredCommit.Row] = [:]
                for sequence in commit.header.range {
                    rows[sequence] = states[LogSlot(commit.header.log, sequence)]
                }
                return StoredCommit(
                    header: commit.header, signature: commit.signature, proof: commit.proof,
                    parity: commit.parity, rows: rows)
            }
        }
    }

    func superseded(by log: LogName, _ range: ClosedRange<UInt64>) -> Deferred<[RecordRow]> {
        verified(
            where: """
                store = \(session.store) AND by_author = \(log.author) AND scope = \(log.scope)
                AND by_sequence BETWEEN \(range.lowerBound) AND \(range.upperBound)
                ORDER BY by_sequence, arrival
                """)
    }

    func superseded(of nodeLogs: NodeLogsID) -> Deferred<[RecordRow]> {
        verified(
            where: """
                store = \(session.store) AND scope = \(nodeLogs.scope) AND share IS NOT NULL
                AND author BETWEEN \(Author(node: nodeLogs.node, generation: WriterGeneration(0)))
                AND \(Author(node: nodeLogs.node, generation: WriterGeneration(.max))) ORDER BY author, sequence
                """)
    }

    func oldest(of bucket: UndoBucket, limit: Int) -> Deferred<[SupersededRow]> {
        verified(
            where: """
                store = \(session.store) AND share = \(bucket.number) ORDER BY gone LIMIT \(limit)
                """
        ).map { rows in
            rows.map {
                SupersededRow(
                    log: $0.log, sequence: $0.version.dot.sequence, id: $0.version.id,
                    bucket: bucket,
                    byteCount: $0.storedByteCount, stamp: $0.version.record.stamp)
            }
        }
    }

    /// Finds live records, other than counters, that the table `hole` lists for refetching.
    func recordsWithLostCommit(limit: Int) -> Deferred<[RecordRow]> {
        session.queue(
            """
            SELECT r.* FROM holdfast.hole u, LATERAL (
                SELECT \(Self.columns) FROM holdfast.record WHERE \(session.matchesInputLog)
                AND sequence = u.sequence AND share IS NULL
                AND merge <> \(Int(MergeKind.counter.rawValue)) OFFSET 0) r
            WHERE u.store = \(session.store) LIMIT \(limit)
            """
        ).map { try $0.compactMap(verify) }
    }

    /// The logs that have no record; with `liveOnly`, no live record.
    func emptyLogs(among logs: [LogName], liveOnly: Bool) -> Deferred<Set<LogName>> {
        let filter: SQL = liveOnly ? "AND share IS NULL" : ""
        return session.queue(
            for: logs,
            """
            SELECT u.* FROM \(SQL.inputTable(logs)) WHERE NOT EXISTS (
                SELECT FROM holdfast.record WHERE \(session.matchesInputLog) \(filter) OFFSET 0)
            """
        ).map { Set(try $0.map { try $0.log() }) }
    }

    /// A corrupt row is reported, so that a peer sends it again.
    private func verified(_ row: Row, of log: LogName) -> VerifiedRow? {
        let dot = Dot(author: log.author, sequence: row["sequence"].unsigned)
        let id: Digest = row["id"].digest
        let bytes: [UInt8] = session.decrypted(row["bytes"].bytes)
        session.recordsRead += ReadMeter.weight(ofBytes: bytes.count)
        guard Record.id(of: bytes, in: session.mesh) == id, let record = EncodedRecord(bytes),
            record.compareKey(to: row["key"].bytes) == 0,
            let merge = UInt8(exactly: row["merge"].int).flatMap(MergeKind.init)
        else {
            session.corruptItems.insert(.record(log, dot.sequence))
            return nil
        }
        return VerifiedRow(
            record, id: id, dot: dot, merge: merge,
            position: FeedPosition(column: row["position"].unsigned))
    }

    /// Verifies a row, and decodes its record.
    func verify(_ row: Row) throws -> RecordRow? {
        let log: LogName = try row.log()
        guard let verified: VerifiedRow = verified(row, of: log) else { return nil }
        guard let version: RecordVersion = try? verified.decoded() else {
            session.corruptItems.insert(.record(log, verified.dot.sequence))
            return nil
        }
        return RecordRow(
            log: log, version: version, bytes: verified.record.bytes,
            storedByteCount: row["bytes"].bytes.count, position: verified.position,
            undoBucket: row["undo_bucket"].undoBucket, supersededAt: row["superseded_at"].position)
    }
}
