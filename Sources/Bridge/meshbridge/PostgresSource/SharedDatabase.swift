// SPDX-License-Identifier: Apache-2.0

import CLibPQ
import MeshBridgeCore
import MeshPQ
import Synchronization

/// What the sources of one database share: an SQL connection, the slot, the stream, and the turn
/// to take a snapshot. The bridge holds the database's locks while any source has joined.
actor SharedDatabase {
    private struct Waiter {
        let deadline: ContinuousClock.Instant
        let isSatisfied: () -> Bool
        let continuation: CheckedContinuation<Void, Never>
    }

    private let executor: BlockingExecutor = BlockingExecutor("postgres-database")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    private let identity: BridgeIdentity
    private let mesh: MeshSession
    private weak var registry: SharedDatabases?
    private let connectedInstance: Mutex<DatabaseInstance?> = Mutex(nil)
    private var connection: PostgresConnection?
    private var openStream: ChangeStream?
    private var tasks: [Task<Void, Never>] = []
    private var members: [String: SourceDatabase] = [:]
    private var waiters: [Waiter] = []
    /// The first of these sources has the turn to take a snapshot.
    private var snapshotQueue: [String] = []

    init(identity: BridgeIdentity, mesh: MeshSession, registry: SharedDatabases) {
        self.identity = identity
        self.mesh = mesh
        self.registry = registry
    }

    /// Nil once the connection is lost. The sources then get a new `SharedDatabase`.
    nonisolated var instance: DatabaseInstance? { connectedInstance.withLock { $0 } }
    var pacing: SourcePacing { SourcePacing(tables: members.count) }
    var isSnapshotAwaited: Bool { snapshotQueue.count > 1 }
    private var stream: ChangeStream { get throws { try openStream.requireOpen() } }

    func connect(_ settings: PostgresSourceSettings) throws -> DatabaseInstance {
        // All sources wait while this connection does, so it gives up on a locked table at once.
        let connection = try PostgresConnection(queries: settings, lockTimeout: "100ms")
        let instance = try DatabaseInstance(of: connection)
        self.connection = connection
        connectedInstance.withLock { $0 = instance }
        return instance
    }

    /// Throws `Standby` while another bridge is active. Even then, the source must `leave`.
    func join(_ source: SourceSettings, settings: PostgresSourceSettings) async throws {
        let siblings: Set<String> = try await registry.requireOpen().sources(like: settings)
        let sources: Set<String> = try await registry.requireOpen().possibleSources(of: self)
        let connection: PostgresConnection = try connection.requireOpen()
        if openStream == nil {
            let slot = try SharedSlot(
                connection, instance: instance.requireOpen(), identity: identity,
                source: source.name)
            openStream = ChangeStream(slot, settings: settings)
            tasks = [Task { await pump() }, Task { await reviewHolds() }]
        }
        try stream.settings = settings
        try stream.slot.holds.sources.formUnion(sources)
        try stream.slot.lock(siblings)
        let names = ReplicationNames(settings, identity: identity, source: source.name)
        members[source.name] = SourceDatabase(
            connection: connection, settings: settings, names: names, mapping: source.mapping)
    }

    /// Ends a source's work. The slot keeps the WAL that it needs while it is configured.
    func leave(_ source: String) {
        detach(source)
        members[source] = nil
        if members.isEmpty, openStream != nil {
            for task in tasks { task.cancel() }
            openStream = nil
            // Closing the connection also releases the locks.
            do { try connection?.run("SELECT pg_advisory_unlock_all()") } catch { connection = nil }
        }
        checkConnection()
    }

    func slotStatus() throws -> (name: String, slot: ReplicationSlot?) {
        if let slot = openStream?.slot { return (slot.name, try slot.recentStatus()) }
        // A standby reports the slot too.
        let name: String = try instance.requireOpen().slot(of: identity)
        return (name, try connection.requireOpen().decode(CatalogQuery.slot, text: name))
    }

    /// Publishes the table if necessary, and follows it from `position`.
    func attach(_ source: String, at position: ReplicationCheckpoint.Position?) throws {
        try stream.attach(source, database: members[source].requireOpen(), at: position)
    }

    /// Takes a source out of the stream and the queue for snapshots, so that it delays no other.
    func detach(_ source: String) {
        openStream?.detach(source)
        snapshotQueue.removeAll { $0 == source }
        wakeWaiters()
    }

    /// Waits up to a second for a batch. Returns nil while rereading already checkpointed changes.
    func nextBatch(for source: String) async throws -> TableFollower.Batch? {
        let stream: ChangeStream = try stream
        let follower: TableFollower = try stream.follower(source)
        await wait { follower.isReady(isUrgent: stream.isBlocked) }
        return try follower.takeBatch()
    }

    /// Whether the stream reads for the source yet, and whether the server has stopped responding.
    func streamStatus(for source: String) throws -> (isServed: Bool, isSilent: Bool) {
        try (stream.serves(source), stream.isSilent)
    }

    /// Notes that the source's last batch is in the mesh, along with `stored`.
    func confirm(_ source: String, stored: ReplicationCheckpoint.Position?) throws {
        guard let stored else { return }
        try stream.slot.holds[source] = .from(stream.follower(source).acknowledge(stored))
    }

    func inspectTable(of source: String) throws { try stream.follower(source).inspect() }

    func setHold(_ hold: SlotHolds.Hold, of source: String) {
        openStream?.slot.holds[source] = hold
    }

    /// Frees the WAL if no source needs it, because a slot advances only while it is streamed.
    func dropSlotIfUnused() throws {
        if try stream.slot.holds.isUnused { try stream.slot.drop() }
    }

    /// Waits up to a second for the turn to take a snapshot, which lasts until `detach`.
    func takeSnapshotTurn(_ source: String) async throws -> SnapshotTurn? {
        if !snapshotQueue.contains(source) { snapshotQueue.append(source) }
        await wait { self.snapshotQueue.first == source }
        guard snapshotQueue.first == source else { return nil }
        let server: String = try stream.prepare()
        let slot: SharedSlot = try stream.slot
        let needsSlot: Bool = try !slot.holds.isWorthKeeping(
            slot.status(), unusedBytesMax: stream.settings.walWarningBytes)
        if needsSlot {
            try stream.failAll(SnapshotNeeded.slotLost)
            try slot.drop()
        }
        slot.holds[source] = .pinned
        return SnapshotTurn(
            instance: try instance.requireOpen(), server: server, sharedSlot: slot.sharedName,
            slotToCreate: needsSlot ? slot.name : nil)
    }

    private func wait(until isSatisfied: @escaping () -> Bool) async {
        if isSatisfied() { return }
        await withCheckedContinuation {
            waiters.append(
                Waiter(deadline: .now + .seconds(1), isSatisfied: isSatisfied, continuation: $0))
        }
    }

    private func wakeWaiters() {
        let now: ContinuousClock.Instant = .now
        for waiter in exchange(&waiters, with: []) {
            if now >= waiter.deadline || waiter.isSatisfied() {
                waiter.continuation.resume()
            } else {
                waiters.append(waiter)
            }
        }
    }

    private func checkConnection() {
        guard PQstatus(connection?.handle) != CONNECTION_OK else { return }
        connectedInstance.withLock { $0 = nil }
        openStream?.failAll(BridgeError("the connection to PostgreSQL was lost"))
    }

    private func pump() async {
        let watcher = SocketWatcher()
        while !Task.isCancelled, let pause = openStream?.read() {
            checkConnection()
            wakeWaiters()
            await watcher.wait(pause)
        }
    }

    /// Follows the configuration, and finds out whether the sources that are not running need WAL.
    private func reviewHolds() async {
        var failure: String?
        while (try? await Task.sleep(for: .seconds(1))) != nil {
            do {
                let sources: Set<String> = try await registry.requireOpen().possibleSources(
                    of: self)
                try stream.slot.keep(only: sources.union(members.keys))
                for source in sources where try stream.slot.holds[source] == nil {
                    let state = MirrorState(
                        mesh: mesh, identity: identity, source: source, ack: nil)
                    let position = try await state.load().checkpoint.position
                    try stream.holdAbsent(source, at: position)
                }
                failure = nil
            } catch {
                if !Task.isCancelled, failure != describe(error) {
                    Log.warning(identity.bridge, "the slot cannot advance: \(describe(error))")
                }
                failure = describe(error)
            }
        }
    }
}
