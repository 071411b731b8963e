// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

/// Reads a table's changes from its replication slot, in batches. A batch can end within a
/// transaction, so a transaction of any size needs the same memory.
final class ChangeStream {
    private let database: SourceDatabase
    private let connection: ReplicationConnection
    private var layouts: [UInt32: RowLayout] = [:]
    private var batch = RowBatch()
    private var transaction: UInt32 = 0
    private var isTransactionVisible = true
    /// The catalog is checked once per transaction, however many relations it changes.
    private var isCatalogChecked = false

    private(set) var mapper: RowMapper
    var cursor: ReplicationCursor
    /// A server that is shutting down requests replies until all that it sent is confirmed.
    private(set) var isReplyWanted = false

    init(_ database: SourceDatabase, from position: ReplicationCheckpoint.Position?) throws {
        self.database = database
        mapper = try database.prepare()
        var position: ReplicationCheckpoint.Position? = position
        if let stored = position, mapper.continues(from: stored.version) {
            position?.version = mapper.version
        }
        connection = try ReplicationConnection(database.settings)
        cursor = try ReplicationCursor(
            position, slot: try database.slot(), server: connection.server, version: mapper.version)
        let publication = PostgresConnection.identifier(database.names.publication)
        try connection.run(
            """
            START_REPLICATION SLOT \(database.names.slot) LOGICAL 0/0 \
            (proto_version '1', publication_names \(PostgresConnection.constant(publication.utf8)))
            """)
    }

    /// Waits up to a second for a batch. Returns nil while rereading already checkpointed changes.
    func next(matches: inout FilterMatches) throws -> Received? {
        let deadline = ContinuousClock.now + .seconds(1)
        var isDrained = false
        while !isDrained, .now < deadline, !(batch.isFull && cursor.mayEndBatch) {
            let isAtBoundary = cursor.mayEndBatch && !cursor.isInTransaction
            let shouldStopWaiting = isAtBoundary && (isReplyWanted || !batch.isEmpty)
            switch try connection.next(until: shouldStopWaiting ? .now : deadline) {
            case .data(let bytes): try handle(ReplicationMessage(bytes))
            case .timeout: isDrained = true
            case .end: throw BridgeError("PostgreSQL ended the replication stream")
            }
        }
        guard cursor.mayEndBatch else { return nil }
        defer { batch = RowBatch() }
        matches.add(batch.matches)
        let mayHaveBacklog = !isDrained && !batch.isEmpty
        return Received(messages: batch.messages, waiting: mayHaveBacklog ? 1 : 0)
    }

    /// Advances the slot as far as a stored position allows. This also serves as the heartbeat.
    func confirm(_ stored: ReplicationCheckpoint.Position?) throws {
        let position = min(stored?.confirmed ?? 0, cursor.readEnd)
        try connection.send(
            ReplicationMessage.confirmation(of: position, unixMs: WallClock.milliseconds))
        isReplyWanted = false
    }

    func rereadCatalog() throws {
        let fresh: RowMapper = try database.mapper()
        guard fresh.continues(from: mapper.version) else { throw SnapshotNeeded.definitionChanged }
        mapper = fresh
        cursor.adopt(version: fresh.version)
    }

    private func handle(_ message: ReplicationMessage) throws {
        switch message {
        case .keepalive(let end, let wantsReply):
            try cursor.reach(end)
            if wantsReply { isReplyWanted = true }
        case .begin(let commit, let time, let transaction):
            try cursor.begin(commit: commit, time: time)
            (self.transaction, isTransactionVisible, isCatalogChecked) = (transaction, false, false)
        case .commit(let end): try cursor.commit(end: end)
        case .relation(let relation):
            // The relation may have new columns, or be a new partition.
            try awaitVisibility()
            if !isCatalogChecked { try rereadCatalog() }
            isCatalogChecked = true
            guard mapper.table.contains(relation: relation.id) else { return }
            layouts[relation.id] = try mapper.layout(of: relation)
        case .change(let change):
            guard let layout = layouts[change.relation], try cursor.admitChange() else { return }
            try mapper.add(
                change, layout: layout, to: &batch, columnsToRequery: cursor.columnsReadAhead,
                readCurrent: read)
        case .truncate(let relations):
            if relations.contains(where: mapper.table.contains) { throw SnapshotNeeded.truncated }
        case .annotation: break
        }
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
