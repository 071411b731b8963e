// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules

/// Collects changes to record rows, and writes their net effect with three statements.
struct RecordBuffer {
    /// The columns of a record that change, and those that its bookkeeping needs.
    struct Entry {
        let key: [UInt8]
        let byteCount: Int
        /// The record's position in the change feed, which is the column `arrival`.
        var position: FeedPosition
        /// Nil while the record is live. Otherwise the feed position at which it was superseded
        /// (the column `gone`), the quota under which the old row is retained, and its successor.
        var superseded: (at: FeedPosition, bucket: UndoBucket, by: Dot)?
    }

    private static let columns: SQL = """
        scope, author, sequence, key, length(bytes)::bigint AS byte_count, arrival AS position,
        share AS undo_bucket, gone AS superseded_at, by_author, by_sequence
        """

    private let session: Session
    /// The current state of rows; a nil value means that there is no such row.
    private var entries: [LogSlot: Entry?] = [:]
    private var inserted: [LogSlot: (record: NewRecord, stored: [UInt8])] = [:]
    private var updated: Set<LogSlot> = []
    private var deleted: Set<LogSlot> = []

    init(_ session: Session) { self.session = session }

    /// Loads rows in one round trip before they change. `OFFSET 0` forces one index lookup each.
    mutating func load(_ slots: [LogSlot]) throws {
        let missing = slots.filter { entries[$0] == nil }
        let rows = try session.queue(
            for: missing,
            """
            SELECT r.* FROM \(SQL.inputTable(missing)), LATERAL (SELECT \(Self.columns)
            FROM holdfast.record WHERE \(session.matchesInputLog) AND sequence = u.number OFFSET 0) r
            """
        ).get()
        for slot in missing { entries[slot] = .some(nil) }
        for (slot, entry) in try rows.map(Self.decode) { entries[slot] = entry }
    }

    mutating func entry(at slot: LogSlot) throws -> Entry? {
        if entries[slot] == nil { try load([slot]) }
        return entries[slot] ?? nil
    }

    mutating func insert(_ record: NewRecord, at position: FeedPosition) -> Entry {
        let (slot, stored) = (LogSlot(record.log, record.sequence), session.encrypted(record.bytes))
        let entry = Entry(
            key: record.key.utf8, byteCount: stored.count, position: position,
            superseded: record.superseded.map { (position, $0.undo, $0.by) })
        entries[slot] = entry
        inserted[slot] = (record, stored)
        return entry
    }

    mutating func update(_ slot: LogSlot, to entry: Entry) {
        entries[slot] = entry
        if inserted[slot] == nil { updated.insert(slot) }
    }

    mutating func delete(_ slot: LogSlot) {
        entries[slot] = .some(nil)
        updated.remove(slot)
        if inserted.removeValue(forKey: slot) == nil { deleted.insert(slot) }
    }

    /// Deletes the rows that match a condition, and returns them in order.
    mutating func delete(where condition: SQL) throws -> [(slot: LogSlot, entry: Entry)] {
        flush()
        let rows = try session.rows(
            "DELETE FROM holdfast.record WHERE \(condition) RETURNING \(Self.columns)"
        ).map(Self.decode)
        for row in rows { entries[row.slot] = .some(nil) }
        return rows.sorted { $0.slot.number < $1.slot.number }
    }

    /// Forgets a row that was changed by another statement.
    mutating func forget(_ slot: LogSlot) { entries[slot] = nil }

    mutating func flush() {
        defer { (inserted, updated, deleted) = ([:], [], []) }
        let isSame: SQL = """
            r.store = \(session.store) AND r.scope = u.scope AND r.author = u.author
            AND r.sequence = u.number
            """
        session.queue(
            for: deleted,
            "DELETE FROM holdfast.record r USING \(SQL.inputTable(Array(deleted))) WHERE \(isSame)")
        session.queue(
            for: updated,
            """
            UPDATE holdfast.record r SET arrival = u.arrival, gone = u.gone, share = u.share,
            by_author = u.by_author, by_sequence = u.by_sequence
            FROM unnest(\(stateColumns(of: rows(at: updated))))
            u(scope, author, number, arrival, gone, share, by_author, by_sequence) WHERE \(isSame)
            """)
        let new = rows(at: inserted.keys)
        let contents = new.compactMap { inserted[$0.slot] }
        session.queue(
            for: new,
            """
            INSERT INTO holdfast.record(store, scope, author, sequence, arrival, gone, share,
            by_author, by_sequence, key, id, merge, bytes)
            SELECT \(session.store), * FROM unnest(\(stateColumns(of: new)),
            \(each: new.map(\.entry.key)), \(each: contents.map(\.record.id.array)),
            \(each: contents.map { Int($0.record.merge.rawValue) }), \(each: contents.map(\.stored)))
            """)
    }

    /// In feed order, which keeps neighbouring records on the same pages.
    private func rows(at slots: some Sequence<LogSlot>) -> [(slot: LogSlot, entry: Entry)] {
        slots.compactMap { slot in entries[slot]?.map { (slot: slot, entry: $0) } }
            .sorted { $0.entry.position < $1.entry.position }
    }

    private func stateColumns(of rows: [(slot: LogSlot, entry: Entry)]) -> SQL {
        let superseded = rows.map(\.entry.superseded)
        return """
            \(SQL.columns(of: rows.map(\.slot.log))), \(each: rows.map(\.slot.number)),
            \(each: rows.map(\.entry.position.column)), \(each: superseded.map { $0?.at.column }),
            \(each: superseded.map { $0?.bucket.number }), \(each: superseded.map { $0?.by.author }),
            \(each: superseded.map { $0?.by.sequence })
            """
    }

    private static func decode(_ row: Row) throws -> (slot: LogSlot, entry: Entry) {
        var entry = Entry(
            key: row["key"].bytes, byteCount: row["byte_count"].int,
            position: FeedPosition(column: row["position"].unsigned))
        if let bucket: UndoBucket = row["undo_bucket"].undoBucket {
            var reader = WireReader(row["by_author"].bytes)
            entry.superseded = (
                FeedPosition(column: row["superseded_at"].unsigned), bucket,
                Dot(author: try reader.author(), sequence: row["by_sequence"].unsigned)
            )
        }
        return (try row.slot("sequence"), entry)
    }
}
