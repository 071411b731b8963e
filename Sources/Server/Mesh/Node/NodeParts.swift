// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshEngine
internal import MeshRuntime
internal import MeshStore
internal import NIOPosix

/// Constructs the parts of a node once, and gives each the others that it uses.
///
/// Only `MeshNode` and `NodeRunner` hold this.
final class NodeParts: Sendable {
    let configuration: MeshConfiguration
    let logger: Logger
    let clock: any NodeClock
    let counters = NodeCounters()
    let engine = EngineHandle()
    let connections = LinkTable()
    let changeHub = ChangeHub()
    let activityLog = ActivityLog()
    let departureState = DepartureState()
    let files = FileWriteQueue()
    let uploads: ActiveUploads
    let storage: any NodeStorage
    let group: MultiThreadedEventLoopGroup
    let scheduler: LoopScheduler
    let runtime: NodeRuntime
    let lifecycle: Lifecycle
    let departure: Departure
    let identity: IdentityUpdater
    let disk: DiskMonitor
    let clients: ClientMonitor
    let rejections: RejectionMonitor
    let growth: GrowthMonitor
    let content: ContentQueue
    let queryEngine: QueryEngine
    let sources: FleetSources
    let readiness: ReadinessCheck
    let turns: SiteTurns
    let leases: SiteLeases
    let process: HostProcess
    let fleet: FleetService
    let inquiries: RemoteInquiries
    let shards: ShardService
    let activity: ActivityService

    var store: Store { storage.store }

    init(
        _ configuration: MeshConfiguration, backend: some StorageBackend, key: UnlockedKey?,
        logger base: Logger, clock: any NodeClock
    ) throws {
        (self.configuration, self.clock) = (configuration, clock)
        (uploads, lifecycle) = (ActiveUploads(clock: clock), Lifecycle(clock: clock))
        logger = activityLog.recording(base, clock: clock)
        let loopbackFile = LoopbackWatchFile(in: configuration.directory)
        storage = try backend.open(configuration, key: key, logger: logger, clock: clock)
        let (store, directory) = (storage.store, configuration.dataDirectory)
        group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        scheduler = LoopScheduler(
            clock: clock, engine: engine, links: connections, loop: group.next())
        runtime = NodeRuntime(
            store: store, scheduler: scheduler, marker: CatchUpFile(in: configuration.directory),
            expectsPeers: !configuration.seeds.isEmpty || configuration.directory.hasHadPeers)
        identity = IdentityUpdater(
            directory: configuration.directory, storage: storage, store: store.reader, files: files,
            lifecycle: lifecycle, counters: counters, logger: logger)
        disk = DiskMonitor(
            writer: store.writer, directory: configuration.directory, logger: logger, clock: clock
        ) { [engine] in engine.post(.hostState($0)) }
        clients = ClientMonitor(
            store: store.reader, disk: disk, directory: directory, loopbackFile: loopbackFile,
            clock: clock)
        rejections = RejectionMonitor(logger: logger, clock: clock)
        growth = GrowthMonitor(store: store.reader, directory: directory, clock: clock)
        content = try ContentQueue(
            writer: store.writer, settings: configuration.content, logger: logger,
            connections: connections, rejections: rejections, clock: clock)
        queryEngine = QueryEngine(store.reader, directory: directory, hub: changeHub, clock: clock)
        sources = FleetSources(
            store: store.reader, engine: engine, isDiscovering: configuration.discovery,
            listenPort: configuration.listenPort, clock: clock)
        engine.post(.maintenance(.issuesPending))
        let health = HealthMonitor(
            store: store.reader, contentService: ContentService(queue: content), engine: engine,
            clock: clock,
            backups: BackupLog(store: store.reader, limit: configuration.backupMaxAge))
        readiness = ReadinessCheck(
            storage: storage, store: store.reader, disk: disk, health: health, engine: engine,
            clock: clock)
        turns = SiteTurns(
            writer: store.writer, engine: engine, readiness: readiness, lifecycle: lifecycle,
            clock: clock)
        leases = SiteLeases(
            writer: store.writer, engine: engine, confirmer: runtime.writes.confirmer,
            readiness: readiness, hub: changeHub, clock: clock)
        process = HostProcess(store: store.reader, clock: clock, turns: turns)
        fleet = FleetService(
            sources: HealthSources(
                fleet: sources, monitor: health, recovery: storage.recoveryStatus,
                localStateFailure: storage.localStateFailure, dataDirectory: directory,
                clients: clients, rejections: rejections, leases: leases, growth: growth,
                readiness: readiness),
            process: process)
        let inbox = HandOverReceiver(store: store.reader, engine: engine, departure: departureState)
        shards = ShardService(store: store.reader, sources: sources, handOver: inbox)
        departure = Departure(
            storage: storage, writer: store.writer, directory: configuration.directory,
            engine: engine, shards: shards, state: departureState, lifecycle: lifecycle,
            clock: clock)
        inquiries = RemoteInquiries(
            writer: store.writer, sources: sources,
            responder: InquiryResponder(
                writer: store.writer, fleet: fleet, process: process, departure: departure))
        activity = ActivityService(
            log: activityLog, store: store.reader, engine: engine, directory: directory,
            logger: logger, clock: clock)
    }
}
