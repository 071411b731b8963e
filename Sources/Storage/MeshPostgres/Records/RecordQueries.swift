// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules

/// A record whose bytes match its hash.
struct RecordRow {
    let log: LogName
    let held: HeldVersion
    let bytes: [UInt8]
    let storedByteCount: Int
    let position: FeedPosition
    /// A superseded record is kept under this quota, in case its successor is revoked; nil if live.
    let share: UndoShare?
    /// Nil if the record is live.
    let supersededAt: FeedPosition?

    var positioned: (held: HeldVersion, position: FeedPosition) { (held, position) }
    var scoped: ScopedVersion { ScopedVersion(scope: log.scope, held: held) }
}

/// Reads and verifies records. To look up many at once, a query joins its inputs as a table `u`,
/// and `LATERAL (… OFFSET 0)` forces one index lookup per input.
struct RecordQueries {
    /// Rows are read by index: 2 is the sequence number, 3 the hash, 4 the record, 5 its key, 6 its
    /// merge kind and 7 its feed position. 8 is `RecordRow.undoBucket`, and 9 is `supersededAt`.
    private static let columns: SQL =
        "scope, author, sequence, id, bytes, key, merge, arrival, share, gone"

    let session: Session

    /// The records that match a condition, which may end in ORDER BY and LIMIT.
    func matching(_ condition: SQL) -> Deferred<[Row]> {
        session.queue("SELECT \(Self.columns) FROM holdfast.record WHERE \(condition)")
    }

    func verified(where condition: SQL) -> Deferred<[RecordRow]> {
        matching(condition).map { try $0.compactMap(verify) }
    }

    private func lookUp(
        _ entries: some Collection, as batch: @autoclosure () -> SQL, where condition: SQL
    ) -> Deferred<[Row]> {
        session.queue(
            for: entries,
            """
            SELECT r.* FROM \(batch()), LATERAL (
                SELECT \(Self.columns) FROM holdfast.record WHERE \(condition) OFFSET 0) r
            """)
    }

    /// The live versions of keys. Every key has an entry.
    func versions(
        of names: [KeyName], cache: LiveRecordCache = LiveRecordCache()
    ) -> Deferred<[KeyName: [RecordRow]]> {
        let slots: [LogSlot] = names.flatMap { Array(cache[$0] ?? []) }
        let cached: Deferred<[Row]> = lookUp(
            slots, as: .batch(slots), where: "\(session.withinEach) AND sequence = u.number")
        let others: [KeyName] = names.filter { cache[$0] == nil }
        return lookUp(
            others,
            as:
                "unnest(\(each: others.map(\.scope)), \(each: others.map(\.key.utf8))) u(scope, key)",
            where: "store = \(session.store) AND scope = u.scope AND key = u.key AND gone IS NULL"
        ).map { found in
            let rows: [Row] = try found + cached.get()
            var versions = Dictionary(names.map { ($0, [RecordRow]()) }) { first, _ in first }
            for row in try rows.compactMap(verify).sorted(by: { $0.position < $1.position }) {
                versions[KeyName(scope: row.log.scope, key: row.held.record.key)]?.append(row)
            }
            return versions
        }
    }

    private func rows(in spans: [Span]) -> Deferred<[Row]> {
        lookUp(
            spans, as: .batch(spans),
            where: "\(session.withinEach) AND sequence BETWEEN u.low AND u.high")
    }

    /// The live and superseded records in spans that may overlap, ascending for each log.
    func records(in spans: [Span]) -> Deferred<[LogName: [RecordRow]]> {
        rows(in: spans).map { rows in
            var seen: Set<LogSlot> = []
            let all = try rows.filter {
                seen.insert(LogSlot(try $0.log(), $0.unsigned(2))).inserted
            }
            .sorted { $0.unsigned(2) < $1.unsigned(2) }.compactMap(verify)
            return Dictionary(grouping: all, by: \.log)
        }
    }

    /// Adds the state of their records to commits.
    func withRows(_ commits: [HeldCommit]) -> Deferred<[HeldCommit]> {
        rows(in: commits.map { Span(log: $0.header.log, range: $0.header.range) }).map { rows in
            var states: [LogSlot: HeldCommit.Row] = [:]
            for row in rows {
                let hash = Record.id(of: session.decrypted(row.bytes(4)), in: session.mesh)
                states[LogSlot(try row.log(), row.unsigned(2))] = HeldCommit.Row(
                    id: row.digest(3), isLive: row.isNull(8), isIntact: hash == row.digest(3))
            }
            return commits.map { commit in
                var rows: [UInt64: HeldCommit.Row] = [:]
                for sequence in commit.header.range {
                    rows[sequence] = states[LogSlot(commit.header.log, sequence)]
                }
                return HeldCommit(
                    header: commit.header, signature: commit.signature, proof: commit.proof,
                    parity: commit.parity, rows: rows)
            }
        }
    }

    /// Returns the records that were superseded by the records in `range` of `log`.
    func superseded(by log: LogName, _ range: ClosedRange<UInt64>) -> Deferred<[RecordRow]> {
        verified(
            where: """
                store = \(session.store) AND by_author = \(log.author) AND scope = \(log.scope)
                AND by_sequence BETWEEN \(range.lowerBound) AND \(range.upperBound)
                ORDER BY by_sequence, arrival
                """)
    }

    func superseded(of family: LogFamilyID) -> Deferred<[RecordRow]> {
        verified(
            where: """
                store = \(session.store) AND scope = \(family.scope) AND share IS NOT NULL
                AND author BETWEEN \(Author(node: family.node, generation: WriterGeneration(0)))
                AND \(Author(node: family.node, generation: WriterGeneration(.max))) ORDER BY author, sequence
                """)
    }

    func oldest(of share: UndoShare, limit: Int) -> Deferred<[SupersededRow]> {
        verified(
            where: """
                store = \(session.store) AND share = \(share.number) ORDER BY gone LIMIT \(limit)
                """
        ).map { rows in
            rows.map {
                SupersededRow(
                    log: $0.log, sequence: $0.held.dot.sequence, id: $0.held.id, share: share,
                    byteCount: $0.storedByteCount, stamp: $0.held.record.stamp)
            }
        }
    }

    /// Finds live records, other than counters, that the table `hole` lists for refetching.
    func unproven(limit: Int) -> Deferred<[RecordRow]> {
        session.queue(
            """
            SELECT r.* FROM holdfast.hole u, LATERAL (
                SELECT \(Self.columns) FROM holdfast.record WHERE \(session.withinEach)
                AND sequence = u.sequence AND share IS NULL
                AND merge <> \(Int(MergeKind.counter.rawValue)) OFFSET 0) r
            WHERE u.store = \(session.store) LIMIT \(limit)
            """
        ).map { try $0.compactMap(verify) }
    }

    /// The logs that have no record; with `liveOnly`, no live record.
    func empty(among logs: [LogName], liveOnly: Bool) -> Deferred<Set<LogName>> {
        let filter: SQL = liveOnly ? "AND share IS NULL" : ""
        return session.queue(
            for: logs,
            """
            SELECT u.* FROM \(SQL.batch(logs)) WHERE NOT EXISTS (
                SELECT FROM holdfast.record WHERE \(session.withinEach) \(filter) OFFSET 0)
            """
        ).map { Set(try $0.map { try $0.log() }) }
    }

    /// Decodes a row. A corrupt one is reported, so that a peer sends it again.
    func verify(_ row: Row) throws -> RecordRow? {
        let (log, sequence, id) = (try row.log(), row.unsigned(2), row.digest(3))
        let bytes = session.decrypted(row.bytes(4))
        guard Record.id(of: bytes, in: session.mesh) == id,
            let record = try? Record(decoding: bytes), record.key.utf8 == row.bytes(5),
            let merge = UInt8(exactly: row.int(6)).flatMap(MergeKind.init)
        else {
            session.corruptItems.insert(.record(log, sequence))
            return nil
        }
        let dot = Dot(author: log.author, sequence: sequence)
        return RecordRow(
            log: log, held: HeldVersion(dot: dot, id: id, record: record, merge: merge),
            bytes: bytes, storedByteCount: row.bytes(4).count,
            position: FeedPosition(column: row.unsigned(7)),
            share: row.isNull(8) ? nil : UndoShare(number: Int64(row.int(8))),
            supersededAt: row.isNull(9) ? nil : FeedPosition(column: row.unsigned(9)))
    }
}
