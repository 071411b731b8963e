// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshSQL
internal import MeshStore

/// Inserts records in batches, because each statement has to open the table and its four indexes.
extension SQLiteChanges {
    static let rowsAtOnce = 32

    private static let columnCount = 13
    private static let (insertOne, insertMany) = (statement(rows: 1), statement(rows: rowsAtOnce))

    private static func statement(rows: Int) -> String {
        let row = "(" + repeatElement("?", count: columnCount).joined(separator: ",") + ")"
        return "INSERT OR IGNORE INTO record VALUES"
            + repeatElement(row, count: rows).joined(separator: ",")
    }

    /// Inserts up to `rowsAtOnce` records, and empties the list.
    func insert(_ records: inout [NewRecord], _ db: Database) throws {
        guard let first = records.first else { return }
        defer { records.removeAll(keepingCapacity: true) }
        let firstLog = try caches.makeKey(db, first.log)
        var values: [SQLValue] = []
        values.reserveCapacity(records.count * Self.columnCount)
        let positions = try records.map { record in
            let log = record.log == first.log ? firstLog : try caches.makeKey(db, record.log)
            try add(record, of: log, to: &values, db)
            return counters.feedEnd
        }
        let isFullBatch = records.count == Self.rowsAtOnce
        if isFullBatch, try insertCount(Self.insertMany, values, db: db) == records.count { return }
        for (index, record) in records.enumerated() {
            let columns: Range<Int> = index * Self.columnCount..<(index + 1) * Self.columnCount
            let row: [SQLValue] = records.count == 1 ? values : Array(values[columns])
            if try insertCount(Self.insertOne, row, db: db) == 1 { continue }
            // The batch statement skipped only conflicting rows, so it may have stored this row.
            if isFullBatch, try isStored(record, at: positions[index], db) { continue }
            // A corrupt row occupies this sequence number or this feed position.
            try remove(record.log, from: record.sequence, through: record.sequence, db: db)
            try removeRowAtPosition(positions[index], db)
            guard try insertCount(Self.insertOne, row, db: db) == 1 else {
                throw StoreError.database(
                    code: SQLITE_CORRUPT,
                    message: "a record conflicts with a row that cannot be removed")
            }
        }
    }

    private func insertCount(_ sql: String, _ values: [SQLValue], db: Database) throws -> Int {
        try db.run(sql, list: values)
        return db.changesCount
    }

    private func isStored(_ record: NewRecord, at position: UInt64, _ db: Database) throws -> Bool {
        try db.first(
            "SELECT 1 FROM record WHERE arrival = ? AND id = ?", .sequence(position),
            .fixed(record.id)
        ) { _ in true } ?? false
    }

    /// Gives a record its change feed position (`arrival`), counts it, and appends its columns.
    private func add(
        _ record: NewRecord, of log: LogKey, to values: inout [SQLValue], _ db: Database
    ) throws {
        counters.advanceFeed(at: wallMs)
        hasApplicationRecords = hasApplicationRecords || !record.log.scope.isBuiltIn
        var metadata = RowMetadata(
            log: log, sequence: record.sequence, id: record.id, merge: record.merge.rawValue,
            superseded: nil)
        let bytes = cipher.encrypted(record.bytes)
        insertedBytes &+= bytes.count
        // A superseded record is stored too, in case a revocation or a fork undoes its successor.
        if let (successor, undoClass) = record.superseded {
            let successorLog = try key(of: successor, in: record.log.scope, db)
            metadata.superseded = (counters.feedEnd, undoClass, successorLog, successor.sequence)
            addUndoUsage(undoClass, rows: 1, bytes: bytes.count)
        } else {
            liveCountDelta.add(log.scope)
            try changedKeys.track(
                .init(adding: record.bytes), key: record.key.utf8, in: log.scope, db)
            try dirtyLeaves.mark(log, record.sequence, db: db)
        }
        values.append(.sequence(counters.feedEnd))
        values.append(.int(log.scope))
        values.append(.int(log.author))
        values.append(.sequence(record.sequence))
        values.append(.text(record.key.utf8))
        values.append(.fixed(record.id))
        values.append(.bytes(bytes))
        values.append(.int(Int64(metadata.merge)))
        values.append(metadata.superseded.map { .sequence($0.number) } ?? .null)
        values.append(metadata.superseded.map { .int($0.undo.number) } ?? .null)
        values.append(metadata.superseded.map { .int($0.by.author) } ?? .null)
        values.append(metadata.superseded.map { .sequence($0.sequence) } ?? .null)
        values.append(.bits(metadata.checksum))
    }
}
