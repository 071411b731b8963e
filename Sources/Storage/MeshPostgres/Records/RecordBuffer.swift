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
        var position: FeedPosition
        /// Nil while the record is live.
        var superseded: (at: FeedPosition, share: UndoShare, by: Dot)?
    }

    private static let columns: SQL = """
        scope, author, sequence, key, length(bytes)::bigint, arrival, share, gone, by_author,
        by_sequence
        """

    private let session: Session
    /// The current state of rows; a nil value means that there is no such row.
    private var entries: [Place: Entry?] = [:]
    private var inserted: [Place: (record: NewRecord, stored: [UInt8])] = [:]
    private var updated: Set<Place> = []
    private var deleted: Set<Place> = []

    init(_ session: Session) { self.session = session }

    /// Loads rows in one round trip, ahead of their changes.
    mutating func load(_ places: [Place]) throws {
        let missing = places.filter { entries[$0] == nil }
        let rows = try session.queue(
            for: missing,
            """
            SELECT r.* FROM \(SQL.batch(missing)), LATERAL (SELECT \(Self.columns)
            FROM holdfast.record WHERE \(session.withinEach) AND sequence = u.number OFFSET 0) r
            """
        ).get()
        for place in missing { entries[place] = .some(nil) }
        for (place, entry) in try rows.map(Self.decode) { entries[place] = entry }
    }

    mutating func entry(at place: Place) throws -> Entry? {
        if entries[place] == nil { try load([place]) }
        return entries[place] ?? nil
    }

    mutating func insert(_ record: NewRecord, at position: FeedPosition) -> Entry {
        let (place, stored) = (Place(record.log, record.sequence), session.encrypted(record.bytes))
        let entry = Entry(
            key: record.key.utf8, byteCount: stored.count, position: position,
            superseded: record.superseded.map { (position, $0.undo, $0.by) })
        entries[place] = entry
        inserted[place] = (record, stored)
        return entry
    }

    mutating func update(_ place: Place, to entry: Entry) {
        entries[place] = entry
        if inserted[place] == nil { updated.insert(place) }
    }

    mutating func delete(_ place: Place) {
        entries[place] = .some(nil)
        updated.remove(place)
        if inserted.removeValue(forKey: place) == nil { deleted.insert(place) }
    }

    /// Deletes the rows that match a condition, and returns them in order.
    mutating func delete(where condition: SQL) throws -> [(place: Place, entry: Entry)] {
        flush()
        let rows = try session.rows(
            "DELETE FROM holdfast.record WHERE \(condition) RETURNING \(Self.columns)"
        ).map(Self.decode)
        for row in rows { entries[row.place] = .some(nil) }
        return rows.sorted { $0.place.number < $1.place.number }
    }

    /// Forgets a row that was changed by another statement.
    mutating func forget(_ place: Place) { entries[place] = nil }

    mutating func flush() {
        defer { (inserted, updated, deleted) = ([:], [], []) }
        let isSame: SQL = """
            r.store = \(session.store) AND r.scope = u.scope AND r.author = u.author
            AND r.sequence = u.number
            """
        session.queue(
            for: deleted,
            "DELETE FROM holdfast.record r USING \(SQL.batch(Array(deleted))) WHERE \(isSame)")
        session.queue(
            for: updated,
            """
            UPDATE holdfast.record r SET arrival = u.arrival, gone = u.gone, share = u.share,
            by_author = u.by_author, by_sequence = u.by_sequence
            FROM unnest(\(stateColumns(of: rows(at: updated))))
            u(scope, author, number, arrival, gone, share, by_author, by_sequence) WHERE \(isSame)
            """)
        let new = rows(at: inserted.keys)
        let contents = new.compactMap { inserted[$0.place] }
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
    private func rows(at places: some Sequence<Place>) -> [(place: Place, entry: Entry)] {
        places.compactMap { place in entries[place]?.map { (place: place, entry: $0) } }
            .sorted { $0.entry.position < $1.entry.position }
    }

    private func stateColumns(of rows: [(place: Place, entry: Entry)]) -> SQL {
        let superseded = rows.map(\.entry.superseded)
        return """
            \(SQL.columns(of: rows.map(\.place.log))), \(each: rows.map(\.place.number)),
            \(each: rows.map(\.entry.position.column)), \(each: superseded.map { $0?.at.column }),
            \(each: superseded.map { $0?.share.number }), \(each: superseded.map { $0?.by.author }),
            \(each: superseded.map { $0?.by.sequence })
            """
    }

    private static func decode(_ row: Row) throws -> (place: Place, entry: Entry) {
        var entry = Entry(
            key: row.bytes(3), byteCount: row.int(4),
            position: FeedPosition(column: row.unsigned(5))
        )
        if !row.isNull(6) {
            var reader = WireReader(row.bytes(8))
            entry.superseded = (
                FeedPosition(column: row.unsigned(7)), UndoShare(number: Int64(row.int(6))),
                Dot(author: try reader.author(), sequence: row.unsigned(9))
            )
        }
        return (Place(try row.log(), row.unsigned(2)), entry)
    }
}
