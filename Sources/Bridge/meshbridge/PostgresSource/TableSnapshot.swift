// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

/// Copies a table as of a new replication slot, and yields the writes that bring the mesh in sync.
final class TableSnapshot {
    /// Where the stream continues once the snapshot is in the mesh.
    let position: ReplicationCheckpoint.Position
    private let database: SourceDatabase
    private let mapper: RowMapper
    private let inventory: RecordInventory
    /// Nil after the last row.
    private var connection: ReplicationConnection?
    private var rowsRead: UInt64 = 0
    private(set) var matches: FilterMatches = .wholeTable

    init(_ database: SourceDatabase, inventory: RecordInventory, whileWaiting report: () -> Void)
        throws
    {
        let (mapper, slot) = (try database.prepare(), database.names.slot)
        let connection = try ReplicationConnection(database.settings)
        if try database.slot() != nil {
            try connection.run("DROP_REPLICATION_SLOT \(slot) WAIT", whileWaiting: report)
        }
        let columns = mapper.columns.map(\.quotedName).joined(separator: ", ")
        let select = "SELECT \(columns) FROM \(mapper.table.reference)"
        for command in [
            "BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ",
            "CREATE_REPLICATION_SLOT \(slot) LOGICAL pgoutput USE_SNAPSHOT",
            "COPY (\(select)) TO STDOUT",
        ] { try connection.run(command, whileWaiting: report) }
        // A table that was rewritten before COPY locked it looks empty to this transaction.
        try database.requireUnchanged(mapper)
        guard let start = try database.slot()?.confirmed else { throw SnapshotNeeded.slotLost }
        position = .init(server: connection.server, version: mapper.version, snapshot: start)
        (self.database, self.mapper, self.inventory) = (database, mapper, inventory)
        self.connection = connection
    }

    var isReading: Bool { connection != nil }

    /// Returns a warning if the mapping excluded every row, so that all records would be deleted.
    func massDeletionWarning(for mapping: Mapping) -> String? {
        guard !isReading, inventory.hadRecords else { return nil }
        return matches.warning(for: mapping).map { "the old records are kept, because \($0)" }
    }

    /// Whether a statement such as `ALTER TABLE` waits for the snapshot.
    func blocksOthers() throws -> Bool {
        try connection.map { try database.isBlocked(by: $0.processID) } ?? false
    }

    /// Returns changed rows, then the removals of records without a row, and then nil.
    func next() throws -> Received? {
        guard let connection else { return try nextRemovals() }
        let deadline = ContinuousClock.now + .seconds(1)
        var batch = RowBatch()
        while !batch.isFull, .now < deadline {
            let item = try connection.next(until: deadline)
            if case .end = item { self.connection = nil }
            guard case .data(let line) = item else { break }
            let row = CopyText.row(line)
            guard row.count == mapper.columns.count else {
                throw BridgeError("PostgreSQL sent a row that does not match its table")
            }
            rowsRead += 1
            let message: Message? = mapper.message(for: row)
            matches.record(isMatch: message?.key != nil)
            if let message { batch.add(message) }
        }
        let waiting = max(mapper.table.estimatedRows, rowsRead + 1) - rowsRead
        return Received(messages: try inventory.match(batch.messages), waiting: waiting)
    }

    private func nextRemovals() throws -> Received? {
        let topic = database.settings.topic
        let removals = try inventory.nextUnmatched().map {
            Message(topic: topic, row: nil, record: $0)
        }
        guard removals.isEmpty else { return Received(messages: removals, waiting: 1) }
        try inventory.drop()
        return nil
    }
}
