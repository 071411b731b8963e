// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// Mirrors namespaces into tables. Rows and progress change in one transaction.
///
/// An advisory lock elects one bridge. An epoch fences an earlier one that has lost the lock
/// without noticing.
actor PostgresSink: CheckpointingSink {
    private let executor = BlockingExecutor("postgres")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    private let settings: PostgresSettings
    private let namespaces: [String]
    private let owner: String
    private var current: PostgresConnection?
    private var epoch = ""
    private var isInTransaction = false

    init(_ settings: PostgresSettings, namespaces: [String], owner: String) {
        self.settings = settings
        self.namespaces = namespaces
        self.owner = owner
    }

    private var connection: PostgresConnection { get throws { try current.orClosed() } }
    private var sinksTable: String { qualified("meshbridge_sinks") }
    private var progressTable: String { qualified("meshbridge_progress") }

    private func qualified(_ table: String) -> String {
        [settings.schema, table].map(PostgresConnection.identifier).joined(separator: ".")
    }

    func check() throws { _ = try PostgresConnection(settings) }
    func keepAlive() throws { try connection.requireConnected() }
    func close() { (current, isInTransaction) = (nil, false) }

    func open() throws {
        let connection = try PostgresConnection(settings)
        // The server's keepalives release the lock of a bridge whose host has lost power.
        try connection.run(
            """
            SET statement_timeout = '5min'; SET tcp_keepalives_idle = 20;
            SET tcp_keepalives_interval = 5; SET tcp_keepalives_count = 4
            """)
        let isElected = try connection.query(
            "SELECT pg_try_advisory_lock(hashtextextended($1::text, 0))",
            text: "\(sinksTable) \(owner)")
        guard isElected == [["t"]] else { throw Standby() }
        current = connection
        try connection.run("BEGIN; SELECT pg_advisory_xact_lock(hashtextextended('meshbridge', 0))")
        try createTables()
        try connection.run("COMMIT")
    }

    private func createTables() throws {
        try create(sinksTable, columns: "sink text PRIMARY KEY, epoch bigint NOT NULL, cursor text")
        try create(
            progressTable,
            columns: "sink text, scope text, name text, value text, PRIMARY KEY (sink, scope, name)"
        )
        for namespace in namespaces
        where try create(qualified(settings.table(for: namespace)), columns: PostgresTable.columns)
        {
            // The progress may cover rows of a table that was dropped.
            try connection.query(
                """
                UPDATE \(progressTable) SET value = ''
                WHERE sink = $1::text AND scope = $2::text AND name = $3::text
                """, text: owner, SinkProgress.filterScope, SinkProgress.snapshotEntry)
        }
    }

    /// Returns false if the table exists. That case needs no permission to create tables.
    @discardableResult
    private func create(_ table: String, columns: String) throws -> Bool {
        guard try connection.query("SELECT to_regclass($1::text) IS NULL", text: table) == [["t"]]
        else { return false }
        try connection.run("CREATE TABLE \(table) (\(columns))")
        return true
    }

    func loadProgress() throws -> FeedProgress {
        let row = try connection.query(
            """
            INSERT INTO \(sinksTable) AS s (sink, epoch) VALUES ($1::text, 1)
            ON CONFLICT (sink) DO UPDATE SET epoch = s.epoch + 1 RETURNING epoch, cursor
            """, text: owner
        ).first
        epoch = row?.first ?? ""
        var progress = FeedProgress(cursor: row?.last)
        let entries = try connection.query(
            "SELECT scope, name, value FROM \(progressTable) WHERE sink = $1::text", text: owner)
        for entry in entries { progress.scopes[entry[0], default: [:]][entry[1]] = entry[2] }
        return progress
    }

    func write(_ deliveries: [Delivery]) throws -> [Rejection] {
        try begin()
        return try Dictionary(grouping: deliveries, by: \.event.namespace).flatMap {
            try PostgresTable(name: qualified(settings.table(for: $0)), connection: connection)
                .apply($1)
        }
    }

    func commit(_ update: FeedProgressUpdate, of progress: FeedProgress) throws {
        try begin()
        let entries = update.scopes.flatMap { scope, entries in entries.map { (scope, $0, $1) } }
        let fenced = try connection.query(
            """
            WITH entries (scope, name, value) AS
                (SELECT * FROM unnest($4::text[], $5::text[], $6::text[])),
            removed AS (
                DELETE FROM \(progressTable) WHERE sink = $1::text
                AND (scope, name) IN (SELECT scope, name FROM entries WHERE value IS NULL)),
            stored AS (
                INSERT INTO \(progressTable) SELECT $1::text, * FROM entries WHERE value IS NOT NULL
                ON CONFLICT (sink, scope, name) DO UPDATE SET value = excluded.value)
            UPDATE \(sinksTable) SET cursor = $3::text
            WHERE sink = $1::text AND epoch = $2::text::bigint RETURNING epoch
            """,
            [owner, epoch, update.cursor].map { Array($0.utf8) } + [
                PostgresArray.text(entries) { $0.0 }, PostgresArray.text(entries) { $0.1 },
                PostgresArray.text(entries) { $0.2 },
            ]
        ).isEmpty
        if fenced { throw BridgeError("PostgreSQL: another bridge has taken over this sink") }
        try connection.run("COMMIT")
        isInTransaction = false
    }

    private func begin() throws {
        guard !isInTransaction else { return }
        // A deferred constraint would fail the commit, where no row can be blamed for it.
        try connection.run("BEGIN; SET CONSTRAINTS ALL IMMEDIATE")
        isInTransaction = true
    }
}
