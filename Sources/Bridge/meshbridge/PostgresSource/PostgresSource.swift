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
        /// The source is detached from the database's stream. The next `receive` attaches it.
        case idle
        /// A snapshot waits for its turn, or for the table's writers.
        case queued(WriterBarrier?)
        case snapshot(TableSnapshot)
        /// A snapshot was abandoned because it would delete every record. It is retried later.
        case withheld(until: ContinuousClock.Instant)
        case stream
    }

    private static let waitReason: String =
        "the snapshot waits for open transactions in PostgreSQL to end"
    private static let silenceReason: String = "PostgreSQL's WAL sender does not respond"
    private static let working: Received = Received(waiting: 1, activity: .working)
    /// The delay before a withheld snapshot is retried.
    private static let withheldInterval: Duration = .seconds(300)
    /// An unread stream blocks the other sources, and an unread snapshot holds back `VACUUM` in the
    /// whole database, so the source gives them up after these times.
    private static let unreadLimit = (stream: Duration.seconds(20), snapshot: Duration.seconds(60))
    /// A source that is paused or failing makes way for the others sooner.
    private static let stalledLimit = (stream: Duration.seconds(2), snapshot: Duration.seconds(10))

    private let executor = BlockingExecutor("postgres-source")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    private let settings: PostgresSourceSettings
    private let source: SourceSettings
    private let identity: BridgeIdentity
    private let names: ReplicationNames
    private let mesh: MeshSession?
    private let monitor: Monitor?
    private let databases: SharedDatabases?
    private var openDatabase: SharedDatabase?
    private var phase = Phase.idle
    private var checkpoint = ReplicationCheckpoint()
    private var isSnapshotRequested: Bool = false
    private var checkpointETag: String?
    private var hasWritten: Bool = false
    private var filterMatches: FilterMatches = FilterMatches()
    /// The position after the batch that is being written to the mesh.
    private var unacknowledged: ReplicationCheckpoint.Position?
    /// If the stored checkpoint is one of these, no other bridge took over while the last batch was
    /// written. The list is emptied once that is verified.
    private var expectedCheckpoints: [ReplicationCheckpoint] = []
    private var lastStored = ContinuousClock.now
    private var lastInspected = ContinuousClock.now
    private var lastRead = ContinuousClock.now

    /// Only `check` works without `mesh` and `databases`.
    init(
        _ settings: PostgresSourceSettings, source: SourceSettings, identity: BridgeIdentity,
        mesh: MeshSession?, monitor: Monitor?, databases: SharedDatabases?
    ) {
        self.databases = databases
        (self.settings, self.source, self.identity) = (settings, source, identity)
        (self.mesh, self.monitor) = (mesh, monitor)
        names = ReplicationNames(settings, identity: identity, source: source.name)
    }

    private var database: SharedDatabase { get throws { try openDatabase.requireOpen() } }

    private var mirrorState: MirrorState {
        get throws {
            MirrorState(
                mesh: try mesh.requireOpen(), identity: identity, source: source.name,
                ack: source.ack, hasWritten: hasWritten)
        }
    }

    /// `PostgresCheck` examines the database, for all sources together.
    func check() async throws { try await checkNamespace() }

    func open() async throws {
        try await finishBatch()
        try await checkNamespace()
        openDatabase = try await databases.requireOpen().database(
            for: settings, identity: identity, mesh: mesh.requireOpen())
        try await reportRetainedWAL()
        try await database.join(source, settings: settings)
        (checkpoint, checkpointETag) = try await mirrorState.load()
        hasWritten = false
    }

    func close() async {
        await detach()
        unacknowledged = nil
        await openDatabase.take()?.leave(source.name)
    }

    func requestSnapshot() { isSnapshotRequested = true }

    func receive() async throws -> Received {
        lastRead = .now
        let received = try await nextBatch()
        (lastRead, expectedCheckpoints) = (.now, received.messages.isEmpty ? [] : [checkpoint])
        return received
    }

    private func nextBatch() async throws -> Received {
        do {
            let pacing: SourcePacing = try await database.pacing
            let interval: Duration =
                if case .snapshot = phase { .seconds(2) } else { pacing.inspectionInterval }
            if .now - lastInspected > interval { try await inspect() }
            switch phase {
            case .queued(let barrier): return try await beginSnapshot(after: barrier)
            case _ where isSnapshotRequested: throw SnapshotNeeded.omittedRows
            case .idle:
                try await database.attach(source.name, at: checkpoint.position)
                phase = .stream
                return Received(activity: nil)
            case .stream: return try await receiveChanges(pacing: pacing)
            case .snapshot(let snapshot): return try await receive(from: snapshot)
            case .withheld(let end):
                try await Task.sleep(for: .seconds(1))
                if .now > end { phase = .idle }
                return Self.working
            }
        } catch let reason as SnapshotNeeded {
            Log.info(source.name, "taking a snapshot: \(reason)")
            checkpointETag = nil
            await detach()
            checkpoint = try await mirrorState.reset(
                namespaces: checkpoint.namespaces.union([source.mapping.namespacePattern]))
            hasWritten = true
            try await database.setHold(.released, of: source.name)
            phase = .queued(nil)
            return Received(waiting: 1, activity: nil)
        }
    }

    func acknowledge() async throws {
        try await finishBatch(storing: unacknowledged.take())
        if case .stream = phase {
            try await database.confirm(source.name, stored: checkpoint.position)
        }
    }

    func keepAlive() async throws {
        try await reportRetainedWAL()
        let unread: Duration = .now - lastRead
        let isStalled: Bool = monitor?.reading.status.state == .retrying
        let limit = isStalled ? Self.stalledLimit : Self.unreadLimit
        switch phase {
        case .snapshot(let snapshot):
            // Refused rows take a request each, and would be just as slow after a restart.
            let idle: Duration = min(unread, .now - (monitor?.reading.lastProgress ?? lastRead))
            let isOverdue: Bool =
                try await database.isSnapshotAwaited
                ? idle > limit.snapshot : snapshot.isReading && idle > Self.unreadLimit.snapshot
            guard try isOverdue || snapshot.blocksOthers() else { return }
            Log.info(source.name, "the snapshot has stalled or blocks a statement; it will restart")
            await detach()
        case .stream, .queued: if unread > limit.stream { await detach() }
        case .idle, .withheld: break
        }
    }

    /// Leaves the stream, or gives up a snapshot along with the WAL that was kept for it.
    private func detach() async {
        switch exchange(&phase, with: .idle) {
        case .queued, .snapshot: await openDatabase?.setHold(.released, of: source.name)
        case .idle, .stream, .withheld: break
        }
        monitor?.setDelay(nil)
        await openDatabase?.detach(source.name)
    }

    private func receive(from snapshot: TableSnapshot) async throws -> Received {
        if let warning = snapshot.massDeletionWarning(for: source.mapping) {
            monitor?.setWarning("no_match", warning)
            await detach()
            phase = .withheld(until: .now + Self.withheldInterval)
            monitor?.setDelay("the source follows no changes while its mapping excludes every row")
            try await database.dropSlotIfUnused()
            return Self.working
        }
        if let received = try snapshot.next() {
            // The next rows are read while these are written. No position is stored before the end.
            Task { if case .snapshot(let current) = self.phase { current.readAhead() } }
            return received
        }
        phase = .idle
        try await database.detach(source.name)
        try await store(snapshot.position)
        Log.info(source.name, "the snapshot is complete")
        filterMatches = snapshot.matches
        return Received(activity: .advanced)
    }

    private func receiveChanges(pacing: SourcePacing) async throws -> Received {
        let next: TableFollower.Batch? = try await database.nextBatch(for: source.name)
        let (isServed, isSilent) = try await database.streamStatus(for: source.name)
        monitor?.setDelay(isSilent ? Self.silenceReason : nil)
        guard let batch = next else { return Self.working }
        filterMatches.add(batch.rows.matches)
        monitor?.setWarning("no_match", filterMatches.warning(for: source.mapping))
        monitor?.setWarning("table", batch.tableWarning)
        let messages: [Message] = batch.rows.messages
        if messages.isEmpty {
            if pacing.shouldStore(batch.applied, over: checkpoint.position, age: .now - lastStored)
            {
                try await store(batch.applied)
            }
            try await database.confirm(source.name, stored: checkpoint.position)
        } else {
            // Store the batch's end first, so that a restart knows it may be partly written. The
            // position that marks it as applied is stored only by `acknowledge`.
            try await store(batch.attempted)
            unacknowledged = batch.applied
        }
        return Received(
            messages: messages, waiting: batch.mayHaveBacklog ? 1 : 0,
            activity: isServed || !messages.isEmpty ? .idle : .working)
    }

    private func beginSnapshot(after earlier: WriterBarrier?) async throws -> Received {
        guard let turn = try await database.takeSnapshotTurn(source.name) else {
            return Self.working
        }
        let own = SourceDatabase(
            connection: try turn.connect(settings), settings: settings, names: names,
            mapping: source.mapping)
        // A slot retains WAL, so a source that cannot take its snapshot must not create one.
        if turn.slotToCreate != nil { try TableSnapshot.rehearse(own, in: turn.connect(settings)) }
        let mapper: RowMapper = try own.prepare()
        try turn.createSlot(settings) { monitor?.markWaiting(Self.waitReason) }
        var barrier = WriterBarrier(mapper)
        if let earlier, earlier.version == mapper.version, turn.slotToCreate == nil {
            barrier = earlier
        }
        guard let start = try own.pass(&barrier) else {
            // Other tables can take their snapshots in the meantime.
            try await database.detach(source.name)
            monitor?.setDelay(Self.waitReason)
            phase = .queued(barrier)
            return Self.working
        }
        monitor?.setDelay(nil)
        try await database.setHold(.from(start), of: source.name)
        let inventory = try RecordInventory(
            own.connection, mapping: source.mapping, ownSite: identity.site)
        // Listing the records of a large table takes a while.
        monitor?.markRunning(.working)
        let missing: [MissingRange] = try await mirrorState.readRecords(within: checkpoint) {
            try inventory.add($0)
        }
        try inventory.analyze()
        phase = .snapshot(
            try TableSnapshot(own, mapper: mapper, inventory: inventory, turn: turn, start: start))
        isSnapshotRequested = false
        return Received(waiting: 1, beginsSnapshot: true, missingShards: missing, activity: nil)
    }

    private func store(_ position: ReplicationCheckpoint.Position) async throws {
        let next = ReplicationCheckpoint(
            namespaces: [source.mapping.namespacePattern], position: position)
        if !expectedCheckpoints.isEmpty { expectedCheckpoints.append(next) }
        checkpointETag = try await mirrorState.replace(checkpoint, etag: checkpointETag, with: next)
        (checkpoint, lastStored) = (next, .now)
        hasWritten = true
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
        if case .stream = phase { try await database.inspectTable(of: source.name) }
    }

    private func reportRetainedWAL() async throws {
        let (name, slot) = try await database.slotStatus()
        monitor?.setRetainedBytes(slot?.retainedBytes ?? 0)
        monitor?.setWarning("wal", slot?.warning(name: name, settings: settings))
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
