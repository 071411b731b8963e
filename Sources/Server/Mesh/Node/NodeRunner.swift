// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshCore
internal import MeshEngine
internal import MeshIndex
internal import MeshReplication
internal import MeshRuntime
internal import MeshStore
internal import MeshTransport
internal import NIOCore
internal import NIOPosix

/// Starts a node's parts in order, runs its tasks, and shuts it down.
struct NodeRunner: Sendable {
    private let parts: NodeParts
    private let storageMonitor: StorageMonitor
    private let fleetRecorder: FleetRecorder
    private var store: Store { parts.store }
    private var logger: Logger { parts.logger }
    private var configuration: MeshConfiguration { parts.configuration }

    init(_ parts: NodeParts) {
        self.parts = parts
        storageMonitor = StorageMonitor(
            storage: parts.storage, writer: parts.store.writer, index: parts.queryEngine.index,
            directory: parts.configuration.directory, lifecycle: parts.lifecycle,
            logger: parts.logger)
        fleetRecorder = FleetRecorder(
            writer: parts.store.writer, directory: parts.configuration.directory,
            logger: parts.logger)
    }

    func run(settings: SettingsAgent? = nil, ready: @escaping @Sendable (_ port: Int) async -> Void)
        async throws
    {
        do { try parts.runtime.start(observers: observers()) } catch {
            let willRestart: Bool = requestRestartIfRecoverable()
            await shutDown(network: nil)
            if willRestart { return }
            throw StoreError.unusable(error.description)
        }
        if let expulsion = RotationExpulsion.find(in: store.reader) {
            logger.log(.revoked, "The server \(expulsion.description)")
        }
        await parts.content.open()
        let network: NodeNetwork
        do { network = try await listen() } catch {
            await shutDown(network: nil)
            throw error
        }
        updateStartLog {
            parts.clients.record(starts: try $0.append(UInt32(clamping: store.reader.nowMs / 1000)))
        }
        await withTaskGroup(of: Void.self) { tasks in
            let loop = parts.group.next()
            tasks.addTask {
                await withCheckedContinuation { (done: CheckedContinuation<Void, Never>) in
                    loop.execute { startEngine(network, on: loop) { done.resume() } }
                }
            }
            addBackgroundTasks(to: &tasks)
            if var settings {
                tasks.addTask(executorPreference: store.reader.readers) { await settings.run() }
            }
            if configuration.discovery { tasks.addTask { await network.followInterfaces() } }
            tasks.addTask { await ready(network.port) }
            await Ticker(
                runtime: parts.runtime, engine: parts.engine, lifecycle: parts.lifecycle,
                disk: parts.disk, content: parts.content, changes: parts.changeHub,
                clock: parts.clock
            ).run(on: loop)
            if Task.isCancelled { await handOverCounterRights(on: loop) }
            tasks.cancelAll()
            parts.engine.close()
        }
        if parts.lifecycle.failure == nil { updateStartLog { try $0.clear() } }
        await shutDown(network: network)
        if let error = parts.lifecycle.failure { throw error }
    }

    /// The start log reveals crash loops. It is skipped while the disk is stalled or read-only.
    private func updateStartLog(_ update: (StartLog) throws -> Void) {
        guard store.reader.suspension == nil else { return }
        store.reader.attempt("update the list of starts") {
            try update(StartLog(in: configuration.dataDirectory))
        }
    }

    private func handOverCounterRights(on loop: any EventLoop) async {
        if parts.lifecycle.shouldStop { return }
        let (ended, end) = AsyncStream.makeStream(of: Void.self)
        let timer = loop.scheduleTask(in: TimeAmount(RightsHandover.timeout)) { end.finish() }
        parts.runtime.prepareToStop { end.finish() }
        // The present task is cancelled, so it would not wait for the stream itself.
        await Task { for await _ in ended {} }.value
        timer.cancel()
    }

    /// Requests a restart if the local database needs a rebuild, or the remote database has failed.
    private func requestRestartIfRecoverable() -> Bool {
        guard store.reader.leasedStore != nil else { return storageMonitor.restartIfCorrupt() }
        logger.log(.leaseLost, "Restarting because the database failed during the start")
        parts.lifecycle.requestRestart()
        return true
    }

    private func observers() -> StoreObservers {
        let failures = StoreFailureLog(counters: parts.counters, logger: logger)
        let (content, changeHub, live) = (parts.content, parts.changeHub, parts.queryEngine.live)
        var observers = StoreObservers()
        observers.revoked = { _ in content.reloadRecords() }
        observers.fleetChanged = { _ in content.regroup() }
        observers.changed = { update in
            live.notify(update)
            changeHub.notify(update)
            content.changed(update)
        }
        observers.failed = { error in
            // Do not exit if the disk refuses writes, because a restart would not help, or if the
            // database is corrupt, because `storageMonitor` arranges a rebuild.
            if parts.disk.confirmsRefusal() || storageMonitor.recoversFromFailure() { return }
            logger.log(.diskFailed, "The disk failed", error: error)
            parts.lifecycle.fail(error)
            parts.engine.close()
        }
        observers.writesLost = { logger.log(.writesLost, "After the rebuild, \($0)") }
        observers.operationFailed = { failures.record($0, $1, at: parts.clock.uptime) }
        observers.mayWait = { MultiThreadedEventLoopGroup.currentEventLoop == nil }
        return observers
    }

    private func listen() async throws -> NodeNetwork {
        let discovery = Discovery(
            store: store.reader, configuration: configuration, engine: parts.engine,
            counters: parts.counters, clock: parts.clock)
        discovery.publishNetworks()
        let links = LinkHandler(
            parts.connections, store: store.reader, engine: parts.engine, content: parts.content,
            shards: parts.shards, discovery: discovery, configuration: configuration,
            counters: parts.counters, logger: logger)
        let file = AddressFile(configuration.directory, logger: logger)
        let identity = parts.identity
        let port = LinkPort(
            group: parts.group, identity: store.reader.identity.linkIdentity,
            callbacks: links.callbacks { identity.receive(root: $0) },
            compresses: configuration.compressesMessages, proxy: configuration.proxy?.link,
            addresses: AddressStorage(initial: file.load()) { cache in
                identity.write { file.save(cache) }
            })
        return try await NodeNetwork(
            port, links: links, discovery: discovery, configuration: configuration,
            engine: parts.engine, counters: parts.counters, group: parts.group, clock: parts.clock)
    }

    private func startEngine(
        _ network: NodeNetwork, on loop: any EventLoop, stopped: @escaping @Sendable () -> Void
    ) {
        var settings = NodeRuntime.Settings(port: UInt16(clamping: network.port))
        settings.gatewayPriority = UInt8(clamping: configuration.gatewayPriority)
        settings.seeds = addresses(ofSeeds: store.reader.identity.seeds)
        settings.configuredSeeds = addresses(ofSeeds: configuration.seeds)
        if configuration.isMetered { settings.tuning.meteredPingInterval = configuration.keepAlive }
        settings.tuning.carriesOthers = configuration.carriesOtherSites ?? !configuration.isMetered
        if configuration.provesUplink {
            settings.tuning.ownUplinkUntil = parts.clock.now.advanced(by: SettingsTrial.timeout)
        }
        let host = ServerHost(
            network: network, identity: parts.identity, fleet: fleetRecorder,
            departure: parts.departureState, rejections: parts.rejections, logger: logger)
        let driver = parts.runtime.makeDriver(settings) { .random(in: .min ... .max) }
        EngineLoop(
            handle: parts.engine, host: host, own: store.reader.identity.certificate,
            revoked: store.reader.revoked, content: parts.content, shards: parts.shards,
            counters: parts.counters, clock: parts.clock
        ).start(driver, on: loop, stopped: stopped)
    }

    private func addresses(ofSeeds seeds: [String]) -> [Address] {
        for text in seeds where Address(text) == nil {
            logger.log(
                .seedWrong, "Ignoring a seed that is not HOST:PORT", metadata: ["seed": "\(text)"])
        }
        return seeds.compactMap { Address($0) }
    }

    private func addBackgroundTasks(to tasks: inout TaskGroup<Void>) {
        let (engine, index, live) = (parts.engine, parts.queryEngine.index, parts.queryEngine.live)
        let housekeeper = Housekeeper(
            store: store.reader, directory: configuration.dataDirectory, disk: parts.disk,
            activity: parts.activity, clock: parts.clock)
        let files = FileScrub(
            storage: parts.storage, store: parts.store.reader, directory: configuration.directory,
            index: index, activityLog: parts.activityLog, clock: parts.clock)
        let removal = RemovalJobs(
            scheduler: parts.scheduler, writer: store.writer, index: index, engine: engine,
            clock: parts.clock, logger: logger)
        let collector = FileCollector(
            writer: store.writer, uploads: parts.uploads, engine: engine,
            grace: configuration.fileGrace)
        let readers: ReaderPool = store.reader.readers
        tasks.addTask(executorPreference: readers) { await collector.run(on: parts.scheduler) }
        tasks.addTask(executorPreference: readers) { await live.update(index, on: parts.clock) }
        tasks.addTask { await index.updates.run() }
        tasks.addTask(executorPreference: readers) { await housekeeper.run() }
        tasks.addTask(executorPreference: readers) { await parts.clients.run() }
        tasks.addTask(executorPreference: readers) { await parts.growth.run() }
        tasks.addTask(executorPreference: readers) { await removal.runRetention() }
        tasks.addTask(executorPreference: readers) { await removal.runErasures(scrubbing: files) }
        tasks.addTask(executorPreference: readers) { await removal.runExpiry() }
        tasks.addTask(executorPreference: readers) { await storageMonitor.run(on: parts.scheduler) }
        tasks.addTask(executorPreference: readers) { await fleetRecorder.run(on: parts.clock) }
        tasks.addTask(executorPreference: readers) {
            await parts.inquiries.responder.respond(to: parts.changeHub)
        }
        tasks.addTask(executorPreference: readers) { await parts.turns.run(parts.changeHub) }
        tasks.addTask(executorPreference: readers) { await parts.leases.run() }
        tasks.addTask { await parts.leases.watchNeighbours() }
        tasks.addTask { await IssueReporter(sources: parts.fleet.sources).run() }
        if let lease = store.reader.leasedStore {
            let monitor = LeaseMonitor(
                lease: lease, store: store.reader, connections: parts.connections, engine: engine,
                lifecycle: parts.lifecycle, logger: logger)
            tasks.addTask { await monitor.run(on: parts.clock) }
        }
        let shared: SharedAddress? = configuration.siteAddress.flatMap {
            SharedAddress(
                $0, writer: store.writer, engine: engine, readiness: parts.readiness,
                clock: parts.clock, logger: logger)
        }
        if var shared {
            tasks.addTask(executorPreference: ReaderPool(count: 1)) { await shared.run() }
        }
    }

    /// Responds to every request that waits, and finishes the work that has reached the disk.
    private func shutDown(network: NodeNetwork?) async {
        parts.engine.close()
        if network == nil { parts.engine.refuseQueries() }
        parts.departureState.resume(with: .refused)
        parts.runtime.stop()
        await network?.close()
        await parts.content.close()
        await parts.scheduler.finish()
        await parts.files.finish()
        parts.changeHub.close()
        parts.queryEngine.index.follower.close()
        store.release()
        // This fails only if the threads have already ended.
        try? await parts.group.shutdownGracefully()
    }
}
