// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshPQ

/// Collects one source's changes from the shared stream, in batches. A batch can end within a
/// transaction, so a transaction of any size needs the same memory.
final class TableFollower {
    struct Batch: Sendable {
        let rows: RowBatch
        /// The positions to store before and after the rows are written.
        let attempted: ReplicationCheckpoint.Position
        let applied: ReplicationCheckpoint.Position
        let mayHaveBacklog: Bool
        let tableWarning: String?
    }

    /// An estimate of the memory that a row needs besides its values.
    private static let rowOverheadBytes: Int = 512

    let source: String
    private(set) var cursor: ReplicationCursor
    /// Why the source has left the stream. `takeBatch` throws it.
    var failure: (any Error)?
    private let database: SourceDatabase
    private var mapper: RowMapper
    /// The descriptions that no relevant change has used yet. They may predate the snapshot.
    private var newRelations: [UInt32: Relation] = [:]
    private var layouts: [UInt32: RowLayout] = [:]
    private var batch: RowBatch = RowBatch()
    private var batchBytes: Int = 0
    private var unacknowledgedBytes: Int = 0
    private var transaction: UInt32 = 0
    private var isTransactionVisible: Bool = true
    /// The catalog is checked once per transaction, however many relations it changes.
    private var isCatalogChecked: Bool = false

    init(_ source: String, database: SourceDatabase, mapper: RowMapper, cursor: ReplicationCursor) {
        self.source = source
        self.database = database
        self.mapper = mapper
        self.cursor = cursor
    }

    var reader: StreamPlan.Reader {
        .init(source: source, publication: database.names.publication, position: cursor.readEnd)
    }
    var table: SourceTable { mapper.table }
    var isFull: Bool { batch.isFull && cursor.mayEndBatch }
    /// The memory that the source can free without further messages.
    var bufferedBytes: Int { cursor.mayEndBatch ? batchBytes + unacknowledgedBytes : 0 }

    /// Whether to take the batch now. Unless that is urgent, it waits for its transaction's end.
    func isReady(isUrgent: Bool) -> Bool {
        failure != nil
            || (cursor.mayEndBatch && !batch.isEmpty && (isUrgent || !cursor.isInTransaction))
    }

    func takeBatch() throws -> Batch? {
        if let failure { throw failure }
        guard cursor.mayEndBatch else { return nil }
        cursor.markAttempted()
        let attempted: ReplicationCheckpoint.Position = cursor.position
        cursor.markApplied()
        unacknowledgedBytes = exchange(&batchBytes, with: 0)
        let rows: RowBatch = exchange(&batch, with: RowBatch())
        return Batch(
            rows: rows, attempted: attempted, applied: cursor.position,
            mayHaveBacklog: rows.isFull || (!rows.isEmpty && cursor.isInTransaction),
            tableWarning: mapper.warning)
    }

    /// Returns the LSN before which the source needs no WAL, not even to verify its checkpoint.
    func acknowledge(_ stored: ReplicationCheckpoint.Position) -> LSN {
        unacknowledgedBytes = 0
        return min(stored.confirmed, cursor.readEnd)
    }

    func inspect() throws {
        do { try checkCatalog() } catch let error as PQError where error.isLockTimeout {
            // The next inspection will see what the lock's holder has changed.
        }
    }

    func rewind() { cursor.rewind() }

    func handle(_ message: ReplicationMessage, byteCount: Int) throws {
        switch message {
        case .keepalive(let end, _): try cursor.reach(end)
        case .begin(let commit, let time, let transaction):
            guard cursor.needs(transaction: transaction, commit: commit) else { return }
            try cursor.begin(commit: commit, time: time)
            self.transaction = transaction
            isTransactionVisible = false
            isCatalogChecked = false
        case .commit(let end): try cursor.commit(end: end)
        case .relation(let relation):
            guard mapper.table.isPartitioned || mapper.table.contains(relation: relation.id) else {
                return
            }
            newRelations[relation.id] = relation
        case .change(let change):
            guard let layout = try layout(of: change.relation), try cursor.admitChange() else {
                return
            }
            try mapper.add(
                change, layout: layout, to: &batch, columnsToRequery: cursor.columnsReadAhead,
                readCurrent: read)
            batchBytes = batch.isEmpty ? 0 : batchBytes + byteCount + Self.rowOverheadBytes
        case .truncate(let relations):
            for id in relations where try layout(of: id) != nil { throw SnapshotNeeded.truncated }
        case .annotation: break
        }
    }

    /// Returns nil for another table, and within a transaction that the source skips.
    private func layout(of id: UInt32) throws -> RowLayout? {
        guard cursor.isInTransaction else { return nil }
        if let relation = newRelations.removeValue(forKey: id) {
            // The relation may have new columns, or be a new partition.
            try awaitVisibility()
            if !isCatalogChecked { try checkCatalog() }
            isCatalogChecked = true
            layouts[id] =
                mapper.table.contains(relation: id) ? try mapper.layout(of: relation) : nil
        }
        return layouts[id]
    }

    private func checkCatalog() throws {
        let fresh: RowMapper = try database.mapper()
        try cursor.adopt(fresh)
        if fresh.columns.map(\.name) != mapper.columns.map(\.name) {
            layouts = try layouts.mapValues { try fresh.layout(of: $0.relation) }
        }
        mapper = fresh
    }

    /// Queries columns from the table. If a later transaction wrote the row, the stream's next
    /// values could be older, so these columns are queried until the stream has caught up.
    private func read(_ lookup: RowLookup) throws -> [ColumnValue]? {
        try awaitVisibility()
        guard let row = try database.read(lookup, from: mapper.table) else { return nil }
        if row.writer != transaction { cursor.markReadAhead(lookup.columns, until: row.walEnd) }
        return row.values
    }

    /// Waits until queries see the streamed transaction, which a synchronous replica can delay.
    private func awaitVisibility() throws {
        if isTransactionVisible { return }
        let deadline = ContinuousClock.now + .seconds(5)
        while try !database.isVisible(transaction: transaction) {
            guard .now < deadline else {
                throw BridgeError(
                    "transaction \(transaction) is still waiting for a synchronous replica")
            }
            try database.connection.run("SELECT pg_sleep(0.01)")
        }
        isTransactionVisible = true
    }
}
