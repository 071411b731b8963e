// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient
import MeshPQ

/// Mirrors namespaces into tables. The rows and the feed position change in one transaction.
///
/// An advisory lock elects one bridge. An epoch fences an earlier one that has lost the lock
/// without noticing.
actor PostgresSink: CheckpointingSink {
    private struct Session {
        let pipeline: PostgresPipeline
        var progress: PostgresProgress
        var tables: [String: PostgresTable] = [:]
    }

    /// An ALTER TABLE that waits for a long query would hold up all other readers.
    private static let beginSetup: String = """
        BEGIN; SELECT pg_advisory_xact_lock(hashtextextended('meshbridge', 0));
        SET LOCAL lock_timeout = '2s'
        """

    private let executor = BlockingExecutor("postgres")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    private let settings: PostgresSettings
    private let namespaces: [String]
    private let sinkName: String
    private var unseenFields: UnseenFields
    private var current: Session?
    private var reportedBackfillGaps: Set<String> = []
    private var isTruncationReported = false

    init(_ settings: PostgresSettings, namespaces: [String], sinkName: String) {
        self.settings = settings
        self.namespaces = namespaces
        self.sinkName = sinkName
        unseenFields = UnseenFields(of: settings.columns)
    }

    var window: SendWindow { .batch }
    var warning: String? { unseenFields.warning }

    /// Adding a column would lock out a table's readers, so only new tables are rehearsed.
    func check() throws {
        let schema: PostgresSchema = try connect()
        try schema.check()
        try schema.connection.run(Self.beginSetup)
        _ = try schema.createTables()
        try schema.connection.run("ROLLBACK")
    }

    func keepAlive() throws { try current.requireOpen().progress.requireSameTables() }
    func close() { current = nil }

    private func connect() throws -> PostgresSchema {
        let connection = try PostgresConnection(
            url: settings.url, credentials: settings.credentials)
        return PostgresSchema(settings: settings, namespaces: namespaces, connection: connection)
    }

    func open() throws {
        let schema = try connect()
        // The server's keepalives release the lock of a bridge whose host has lost power.
        try schema.connection.run(
            """
            SET statement_timeout = '5min'; SET tcp_keepalives_idle = 20;
            SET tcp_keepalives_interval = 5; SET tcp_keepalives_count = 4
            """)
        try schema.connection.takeLock(named: "\(schema.sinksTable) \(sinkName)")
        do { current = try prepare(schema) } catch let failure as PQError {
            // If the check finds the cause, its message includes the remedy.
            if (try? schema.connection.run("ROLLBACK")) != nil { try schema.check() }
            throw failure
        }
    }

    private func prepare(_ schema: PostgresSchema) throws -> Session {
        let connection = schema.connection
        try connection.run(Self.beginSetup)
        let created = try schema.createTables()
        try schema.addColumns()
        let progress = try PostgresProgress(schema: schema, sinkName: sinkName)
        try progress.reconcile(createdTables: created)
        // A TRUNCATE is detected by a change of the table's file (its filenode). Commit the new
        // filenodes only after the loss is reported, so that no crash can hide the loss.
        if let gap = try progress.detectTruncation(), !exchange(&isTruncationReported, with: true) {
            throw gap
        }
        try connection.run("COMMIT")
        isTruncationReported = false
        let pipeline = PostgresPipeline(connection)
        let backfill = PostgresBackfill(schema: schema, progress: progress, pipeline: pipeline)
        var session = Session(pipeline: pipeline, progress: progress)
        for namespace in namespaces {
            try backfill.run(namespace: namespace, reported: &reportedBackfillGaps)
            session.tables[namespace] = PostgresTable(
                name: schema.table(for: namespace), columns: settings.columns,
                pipeline: pipeline)
        }
        for namespace in namespaces where !unseenFields.isEmpty {
            for json in try schema.sampleValues(of: namespace) { unseenFields.observe(json: json) }
        }
        return session
    }

    func loadProgress() throws -> FeedProgress { try (current?.progress.load()).requireOpen() }

    /// A full or read-only database throws, because a new connection may reach another primary.
    func send(_ deliveries: [Delivery], report: inout SendReport) throws {
        let session = try current.requireOpen()
        var outcomes = report.outcomes
        let groups = Dictionary(grouping: deliveries.indices) { deliveries[$0].event.namespace }
        for (namespace, indices) in groups {
            // A replayed dead letter can belong to a namespace that is no longer configured.
            guard let refusals = try session.tables[namespace]?.apply(deliveries, at: indices)
            else {
                let reason = "'\(namespace)' is not among the sink's namespaces"
                for index in indices { outcomes[index] = .refused(reason) }
                continue
            }
            for index in indices {
                outcomes[index] = refusals[index].map { .refused($0) } ?? .confirmed
            }
        }
        // An error ends the whole transaction, so nothing is confirmed before this point.
        report.outcomes = outcomes
        if unseenFields.isEmpty { return }
        for delivery in deliveries { unseenFields.observe(delivery.event) }
    }

    func commit(_ update: FeedProgressUpdate, of progress: FeedProgress) throws {
        let session = try current.requireOpen()
        try session.progress.commit(update, in: session.pipeline)
    }

    func releaseLocks() throws {
        guard let session = current, session.pipeline.isInTransaction else { return }
        try session.progress.commit(nil, in: session.pipeline)
    }
}
