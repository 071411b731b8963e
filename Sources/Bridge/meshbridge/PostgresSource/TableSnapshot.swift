// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

/// Copies a table in one transaction, and yields the writes that bring the mesh in sync.
final class TableSnapshot {
    /// Where the stream continues once the snapshot is in the mesh.
    let position: ReplicationCheckpoint.Position
    private let database: SourceDatabase
    private let mapper: RowMapper
    private let inventory: RecordInventory
    private let serverProcess: String
    /// Nil after the last row.
    private var connection: ReplicationConnection?
    private var rowsRead: UInt64 = 0
    /// What `readAhead` has read for the next call of `next`.
    private var upcoming: Result<Received, any Error>?
    private(set) var matches: FilterMatches = .wholeTable

    /// - Parameter start: the result of a `WriterBarrier` for `mapper`.
    init(
        _ database: SourceDatabase, mapper: RowMapper, inventory: RecordInventory,
        turn: SnapshotTurn, start: LSN
    ) throws {
        let session: PostgresConnection = try turn.connect(database.settings)
        serverProcess = try session.serverProcess()
        let view: SnapshotView = try Self.begin(in: session, marking: database.connection)
        let connection = ReplicationConnection(session)
        try connection.run("COPY (\(Self.query(for: mapper))) TO STDOUT")
        // A table that was rewritten before COPY locked it looks empty to this transaction.
        try database.requireUnchanged(mapper)
        position = .init(
            server: turn.server, slot: turn.sharedSlot, version: mapper.version, snapshot: start,
            view: view)
        self.database = database
        self.mapper = mapper
        self.inventory = inventory
        self.connection = connection
    }

    /// Takes the first steps of a snapshot, including the table's publication, and rolls them back.
    static func rehearse(_ database: SourceDatabase, in session: PostgresConnection) throws {
        // If a rollback fails, the connection is lost, and the server rolls back by itself.
        defer {
            for connection in [database.connection, session] { try? connection.run("ROLLBACK") }
        }
        _ = try begin(in: session, marking: database.connection)
        try database.connection.run("BEGIN")
        let mapper: RowMapper = try database.prepare()
        try database.connection.run(RecordInventory.creation)
        // The other session must not wait for the table while this one still locks it.
        try database.connection.run("ROLLBACK")
        try session.run("\(query(for: mapper)) LIMIT 0")
    }

    private static func query(for mapper: RowMapper) -> String {
        let columns: String = mapper.columns.map(\.quotedName).joined(separator: ", ")
        return "SELECT \(columns) FROM \(mapper.table.reference)"
    }

    private static func begin(in session: PostgresConnection, marking other: PostgresConnection)
        throws -> SnapshotView
    {
        // The first query fixes what the transaction sees.
        try session.run("SET statement_timeout = 0")
        try session.run("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ; SELECT")
        try other.run("BEGIN")
        let marker: UInt64 = try other.decode("SELECT pg_current_xact_id()")
        try other.run("ROLLBACK")
        return try session.decode(
            """
            SELECT json_build_object(
              'xmax', pg_snapshot_xmax(s)::xid::text::bigint,
              'inProgress', ARRAY(SELECT pg_snapshot_xip(s)::xid::text::bigint),
              'end', pg_current_wal_insert_lsn() - '0/0', 'marker', \(marker))
            FROM pg_current_snapshot() s
            """)
    }

    var isReading: Bool { connection != nil }

    /// Returns a warning if the mapping excluded every row, so that all records would be deleted.
    func massDeletionWarning(for mapping: Mapping) -> String? {
        guard !isReading, upcoming == nil, inventory.hadRecords else { return nil }
        return matches.warning(for: mapping).map { "the old records are kept, because \($0)" }
    }

    /// Whether a statement such as `ALTER TABLE` waits for the snapshot.
    func blocksOthers() throws -> Bool {
        try isReading && database.isBlocked(by: serverProcess)
    }

    /// Returns changed rows, then the removals of records without a row, and then nil.
    func next() throws -> Received? {
        if let upcoming = upcoming.take() { return try upcoming.get() }
        guard let connection else { return try nextRemovals() }
        return try nextRows(from: connection)
    }

    func readAhead() {
        guard upcoming == nil, let connection else { return }
        upcoming = Result { try nextRows(from: connection) }
    }

    private func nextRows(from connection: ReplicationConnection) throws -> Received {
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
        return Received(
            messages: try inventory.match(batch.messages), waiting: waiting, activity: .working)
    }

    private func nextRemovals() throws -> Received? {
        let topic = database.settings.topic
        let removals = try inventory.nextUnmatched().map {
            Message(topic: topic, row: nil, record: $0)
        }
        guard removals.isEmpty else {
            return Received(messages: removals, waiting: 1, activity: .working)
        }
        // This commit also flushes the WAL, so a crash cannot undo what the snapshot saw.
        try inventory.drop()
        return nil
    }
}
