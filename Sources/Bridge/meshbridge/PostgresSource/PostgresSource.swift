// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// Mirrors a table into records, by a snapshot and then by logical replication.
///
/// Whatever the stream cannot express is repaired by another snapshot, which writes only the
/// differences. An advisory lock elects one bridge, and the others stand by. The size of the
/// backlog is unknown, so `Received(waiting: 1)` only says that more rows are to come.
actor PostgresSource: RowSource {
    private enum Phase {
        /// Neither a stream nor a snapshot is open. The next `receive` opens a stream.
        case idle
        case snapshot(TableSnapshot)
        /// A snapshot was abandoned because it would delete every record. It is retried later.
        case withheld(until: ContinuousClock.Instant)
        case stream(ChangeStream)
    }

    private static let inspectionInterval = Duration.seconds(2)
    /// The delay before a withheld snapshot is retried. That replaces the slot, and so frees WAL.
    private static let withheldInterval: Duration = .seconds(300)
    /// While only other tables change, the checkpoint is stored after this time or this much WAL.
    private static let idleLimit = (time: Duration.seconds(15), bytes: LSN(1) << 20)
    /// An unread stream delays a shutdown of PostgreSQL, and an unread snapshot holds back `VACUUM`
    /// in the whole database, so they are closed after these times.
    private static let unreadLimit = (stream: Duration.seconds(20), snapshot: Duration.seconds(60))

    private let executor = BlockingExecutor("postgres-source")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    private let settings: PostgresSourceSettings
    private let source: SourceSettings
    private let identity: BridgeIdentity
    private let names: ReplicationNames
    private let mesh: MeshSession?
    private let monitor: Monitor?
    private var openDatabase: SourceDatabase?
    private var phase = Phase.idle
    private var checkpoint = ReplicationCheckpoint()
    private var isSnapshotRequested: Bool = false
    private var checkpointETag: String?
    private var filterMatches: FilterMatches = FilterMatches()
    /// The position after the batch that is being written to the mesh.
    private var unacknowledged: ReplicationCheckpoint.Position?
    /// If the stored checkpoint is one of these, no other bridge took over while the last batch was
    /// written. The list is emptied once that is verified.
    private var expectedCheckpoints: [ReplicationCheckpoint] = []
    private var lastStored = ContinuousClock.now
    private var lastInspected = ContinuousClock.now
    private var lastRead = ContinuousClock.now

    /// Only `check` works without `mesh`.
    init(
        _ settings: PostgresSourceSettings, source: SourceSettings, identity: BridgeIdentity,
        mesh: MeshSession?, monitor: Monitor?
    ) {
        (self.settings, self.source, self.identity) = (settings, source, identity)
        (self.mesh, self.monitor) = (mesh, monitor)
        names = ReplicationNames(settings, identity: identity, source: source.name)
    }

    private var database: SourceDatabase { get throws { try openDatabase.requireOpen() } }

    private var mirrorState: MirrorState {
        get throws {
            let keys = ConnectorKeys(bridge: identity.bridge, connector: source.name)
            return MirrorState(
                mesh: try mesh.requireOpen(), key: keys.progress + "postgres",
                origin: identity.origin(of: source.name), ack: source.ack)
        }
    }

    func check() async throws {
        try await checkNamespace()
        _ = try SourceDatabase(settings, names: names, mapping: source.mapping).requirements()
        _ = try ReplicationConnection(settings)
    }

    func open() async throws {
        try await finishBatch()
        try await checkNamespace()
        openDatabase = try SourceDatabase(settings, names: names, mapping: source.mapping)
        try reportRetainedWAL()
        try database.connection.takeLock(named: names.slot)
        (checkpoint, checkpointETag) = try await mirrorState.load()
    }

    func close() { (phase, openDatabase, unacknowledged) = (.idle, nil, nil) }

    func requestSnapshot() { isSnapshotRequested = true }

    func receive() async throws -> Received {
        let received = try await nextBatch()
        (lastRead, expectedCheckpoints) = (.now, received.messages.isEmpty ? [] : [checkpoint])
        return received
    }

    private func nextBatch() async throws -> Received {
        do {
            if exchange(&isSnapshotRequested, with: false) { throw SnapshotNeeded.omittedRows }
            if .now - lastInspected > Self.inspectionInterval { try await inspect() }
            switch phase {
            case .idle:
                phase = .stream(try ChangeStream(database, from: checkpoint.position))
            case .stream(let stream): return try await receive(from: stream)
            case .snapshot(let snapshot): return try await receive(from: snapshot)
            case .withheld(let end):
                try await Task.sleep(for: .seconds(1))
                if .now > end { phase = .idle }
                return Received(waiting: 1)
            }
            return Received()
        } catch let reason as SnapshotNeeded {
            Log.info(source.name, "taking a snapshot: \(reason)")
            let missing: [MissingRange] = try await beginSnapshot()
            // The snapshot rereads every row, so the table's dead letters are obsolete.
            return Received(waiting: 1, supersededTopics: [settings.topic], missingShards: missing)
        }
    }

    func acknowledge() async throws {
        try await finishBatch(storing: unacknowledged.take())
        if case .stream(let stream) = phase { try stream.confirm(checkpoint.position) }
    }

    func keepAlive() async throws {
        try reportRetainedWAL()
        let unread = ContinuousClock.now - lastRead
        switch phase {
        case .snapshot(let snapshot) where snapshot.isReading:
            guard try unread > Self.unreadLimit.snapshot || snapshot.blocksOthers() else { return }
            Log.info(source.name, "the snapshot has stalled or blocks a statement; it will restart")
            phase = .idle
        case .idle, .snapshot, .withheld: break
        case .stream where unread > Self.unreadLimit.stream: phase = .idle
        case .stream(let stream): try stream.confirm(checkpoint.position)
        }
    }

    private func receive(from snapshot: TableSnapshot) async throws -> Received {
        if let warning = snapshot.massDeletionWarning(for: source.mapping) {
            monitor?.setWarning("no_match", warning)
            phase = .withheld(until: .now + Self.withheldInterval)
            return Received(waiting: 1)
        }
        if let received = try snapshot.next() { return received }
        try await store(snapshot.position)
        Log.info(source.name, "the snapshot is complete")
        (phase, filterMatches) = (.idle, snapshot.matches)
        return Received()
    }

    private func receive(from stream: ChangeStream) async throws -> Received {
        // The result is nil while the stream rereads changes that are already checkpointed.
        let received = try stream.next(matches: &filterMatches)
        monitor?.setWarning("no_match", filterMatches.warning(for: source.mapping))
        monitor?.setWarning("table", stream.mapper.warning)
        if received?.messages.isEmpty == false {
            // Store the batch's end first, so that a restart knows it may be partly written. The
            // position that marks it as applied is stored only by `acknowledge`.
            stream.cursor.markAttempted()
            try await store(stream.cursor.position)
            stream.cursor.markApplied()
            unacknowledged = stream.cursor.position
        } else if received != nil {
            stream.cursor.markApplied()
            let position = stream.cursor.position
            let bytes = position.confirmed - (checkpoint.position?.confirmed ?? 0)
            let isDue = bytes > Self.idleLimit.bytes || .now - lastStored > Self.idleLimit.time
            if bytes > 0, isDue || stream.isReplyWanted { try await store(position) }
        }
        try stream.confirm(checkpoint.position)
        return received ?? Received(waiting: 1)
    }

    private func beginSnapshot() async throws -> [MissingRange] {
        (phase, checkpointETag) = (.idle, nil)
        checkpoint = try await mirrorState.reset(
            namespaces: checkpoint.namespaces.union([source.mapping.namespacePattern]))
        let inventory = try RecordInventory(
            database.connection, mapping: source.mapping, ownSite: identity.site)
        let missing = try await mirrorState.readRecords(within: checkpoint) {
            try inventory.add($0)
        }
        try inventory.analyze()
        let snapshot = try TableSnapshot(database, inventory: inventory) {
            monitor?.markWaiting("the snapshot waits for open transactions in PostgreSQL to end")
        }
        phase = .snapshot(snapshot)
        return missing
    }

    private func store(_ position: ReplicationCheckpoint.Position) async throws {
        let next = ReplicationCheckpoint(
            namespaces: [source.mapping.namespacePattern], position: position)
        if !expectedCheckpoints.isEmpty { expectedCheckpoints.append(next) }
        checkpointETag = try await mirrorState.replace(checkpoint, etag: checkpointETag, with: next)
        (checkpoint, lastStored) = (next, .now)
    }

    /// Verifies that no standby bridge took over while the last batch was written. If one did,
    /// `MirrorState` resets the stored checkpoint and throws, so a snapshot follows.
    private func finishBatch(storing position: ReplicationCheckpoint.Position? = nil) async throws {
        do {
            if let position {
                try await store(position)
            } else if !expectedCheckpoints.isEmpty {
                try await mirrorState.require(oneOf: expectedCheckpoints)
            }
        } catch let conflict as MirrorState.Conflict {
            expectedCheckpoints = []
            throw conflict
        }
        expectedCheckpoints = []
    }

    /// Looks for the changes that the stream does not announce.
    private func inspect() async throws {
        defer { lastInspected = .now }
        try await keepAlive()
        try await mirrorState.require(oneOf: [checkpoint])
        if case .stream(let stream) = phase { try stream.rereadCatalog() }
    }

    private func reportRetainedWAL() throws {
        let slot = try database.slot()
        monitor?.setRetainedBytes(slot?.retainedBytes ?? 0)
        monitor?.setWarning("wal", slot?.warning(name: names.slot, settings: settings))
    }

    private func checkNamespace() async throws {
        guard let name = source.mapping.namespace.constant,
            let policy = try await mesh?.policy(of: name)
        else { return }
        try source.mapping.check(policy)
        guard policy.canMirrorTable else {
            throw BridgeError("the \(policy.merge) '\(name)' cannot mirror a table; use a register")
        }
    }
}
