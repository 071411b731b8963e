// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import MeshCore
internal import MeshCrypto
internal import MeshDiscovery
internal import MeshEngine
internal import MeshLink
internal import MeshMembership
internal import MeshReplication
internal import MeshRuntime
package import MeshStore
internal import MeshTransport
package import MeshTrust
internal import NIOCore
internal import NIOPosix
package import Logging
internal import Synchronization

/// A server of the mesh: the shell around the engine, with real sockets, disk and clock.
///
/// One task owns the engine and performs its effects; it never waits between a step and handing the
/// effects on. Records go through a lane of their own, so that the disk never holds up the links.
public final class MeshNode: Sendable {

    private enum Item: Sendable {
        case input(Input)
        case snapshot(CheckedContinuation<NodeSnapshot, Never>)
        case purgeEvidence(CheckedContinuation<PurgeEvidence, Never>)
        case neighbours(CheckedContinuation<Neighbours, Never>)
        /// Who of the site is there is to be told to the content's lane.
        case roll
    }

    /// How it runs.
    package let configuration: MeshConfiguration
    /// The records on disk.
    let store: Store
    let storage: any NodeStorage
    /// Where the node tells what it does.
    package let logger: Logger
    let group: MultiThreadedEventLoopGroup
    private let inbox: AsyncStream<Item>
    private let feed: AsyncStream<Item>.Continuation
    let connections = LinkTable()
    let counters = Mutex(NodeCounts())
    let beaconBudget = Mutex(Budget(perSecond: 500))
    private let lane: StoreLane
    let files = FileLane()
    let diskMonitor: DiskMonitor
    private let fleetRecorder = FleetRecorder()
    let contentLane: ContentLane
    private let started = ContinuousClock.now
    private let failure = Mutex<(any Error)?>(nil)
    let changeHub = ChangeHub()
    let schemaCache = SchemaCache()
    let queryEngine: QueryEngine
    let discoveryLog = Mutex(DiscoveryLog())
    let inquiryState = InquiryState()
    let healthState = HealthMonitorState()
    let partitionState = PartitionState()
    let activityLog = ActivityLog()
    let hasLeft = Mutex(false)
    let leaving = Mutex(LeavePhase.stays)
    let renewal = Mutex(Renewal.none)
    let datagramPort = Mutex<DatagramPort?>(nil)
    let datagramBudget = Mutex(Budget(perSecond: 2000))
    /// Messages that wait for the engine. Everything else that waits answers the engine itself, and
    /// is never dropped.
    let backlog = Mutex(Backlog())
    /// Writes that wait for other servers.
    let acknowledging = Mutex(WaitingWrites<Acknowledgements.Reached>())
    /// Writes that wait for rights to take from counters.
    let seeking = Mutex(WaitingWrites<Bool>())

    /// Opens the data directory of a joined node, with its records in `backend`.
    package init(
        _ configuration: MeshConfiguration, backend: some StorageBackend, key: UnlockedKey?,
        logger: Logger
    ) throws {
        let logger = activityLog.recording(logger)
        storage = try backend.open(configuration, key: key, logger: logger)
        store = storage.store
        self.configuration = configuration
        self.logger = logger
        CatchUpMonitor(store: store, configuration: configuration, logger: logger).start()
        queryEngine = QueryEngine(store, directory: configuration.dataDirectory)
        group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        (inbox, feed) = AsyncStream.makeStream(of: Item.self)
        let feed = feed
        lane = StoreLane(store: store) { _ = feed.yield(.input($0)) }
        diskMonitor = DiskMonitor(store: store, directory: configuration.directory, logger: logger)
        {
            _ = feed.yield(.input(.host($0)))
        }
        let (connections, started) = (connections, started)
        contentLane = try ContentLane(
            store: store, settings: configuration.content, logger: logger,
            around: ContentLane.Surroundings(
                connection: { connections[LinkID($0)] },
                now: { Instant(nanoseconds: (ContinuousClock.now - started).nanoseconds) }))
    }

    /// Refuses a directory that is not to be used, before anything is asked of others.
    static func check(_ configuration: MeshConfiguration) throws {
        let directory = configuration.directory
        try directory.keepToOwner()
        if directory.hasLeft {
            throw StoreError.unusable(
                "this server has left the mesh; to rejoin, remove \(directory.path) and join with a new ticket"
            )
        }
        if !configuration.allowVolatile { try directory.checkFileSystem() }
    }

    /// This node's certificate, with its current groups.
    package var certificate: Certificate { store.fleet.certificate }

    /// Where the node's files are.
    package var dataDirectory: String { configuration.dataDirectory }

    var now: Instant {
        Instant(nanoseconds: (ContinuousClock.now - started).nanoseconds)
    }

    /// Seconds since the start.
    package var uptime: Duration { ContinuousClock.now - started }

    /// Runs the node until the task is cancelled or the disk fails.
    ///
    /// - Parameter ready: called once links are accepted, with the port they are accepted on.
    public func run(ready: @escaping @Sendable (Int) async -> Void = { _ in }) async throws {
        store.observe(storeObservers(onFailure: { self.fail($0) }))
        try store.revocations.applyRootDocument()
        try store.revocations.republishMissing()
        await contentLane.open()
        recall()
        let port = linkPort()
        let (listeners, datagrams) = try await listen(port)
        let listening = listeners.first?.localAddress?.port ?? configuration.listenPort
        datagramPort.withLock { $0 = datagrams }
        let beacons = beaconPort()
        await withTaskGroup(of: Void.self) { tasks in
            let thread = LoopExecutor(group.next())
            tasks.addTask(executorPreference: thread) {
                await self.drive(port, beacons, listening: listening)
            }
            tasks.addTask(executorPreference: store.readers) { await self.keepHouse() }
            tasks.addTask(executorPreference: store.readers) {
                await RetentionWorker(node: self).run()
            }
            tasks.addTask(executorPreference: store.readers) {
                await StorageMonitor(node: self).run()
            }
            let catchUp = CatchUpMonitor(store: store, configuration: configuration, logger: logger)
            tasks.addTask(executorPreference: store.readers) {
                await catchUp.run { await self.snapshot() }
            }
            tasks.addTask(executorPreference: store.readers) {
                await self.fleet.inquiries.respond()
            }
            tasks.addTask(executorPreference: store.readers) {
                await self.fleetRecorder.run(on: self)
            }
            tasks.addTask { await self.fleet.monitor.run() }
            if let lease = store.leased {
                tasks.addTask { await LeaseMonitor(node: self, lease: lease).run() }
            }
            if configuration.discovery { tasks.addTask { await self.refresh(beacons) } }
            if var shared = configuration.siteAddress.flatMap({ SharedAddress($0, of: self) }) {
                tasks.addTask(executorPreference: Readers(count: 1)) { await shared.share() }
            }
            tasks.addTask { await ready(listening) }
            let (ending, end) = AsyncStream.makeStream(of: Void.self)
            tick(on: group.next(), quiet: -1, end: end)
            for await _ in ending {}
            tasks.cancelAll()
            feed.finish()
        }
        port.stopDialling()
        await shutDown(listeners, beacons, datagrams: datagrams)
        if let error = failure.withLock({ $0 }) { throw error }
    }

    private func fail(_ error: any Error) {
        failure.withLock { $0 = error }
        feed.finish()
    }

    /// Says goodbye, and finishes what waits for the disk.
    private func shutDown(
        _ listeners: [any Channel], _ beacons: BeaconPort, datagrams: DatagramPort
    ) async {
        handedOver(.refused)
        endAcknowledging()
        endSeeking()
        for listener in listeners { try? await listener.close().get() }
        for connection in connections.all {
            connection.send([LinkMessage.goodbye.encoded])
            connection.close()
        }
        await beacons.close()
        await datagrams.close()
        await contentLane.close()
        await lane.close()
        await files.finish()
        changeHub.close()
        store.close()
        try? await group.shutdownGracefully()
    }

    /// Tells the engine the time, and the content's lane too, though seldom where nothing goes on.
    ///
    /// Every wake-up of an idle server costs, and one of the loop that waits for the network costs
    /// least, so this looks too whether the node is to end.
    private func tick(
        on loop: any EventLoop, quiet: Int = 0, end: AsyncStream<Void>.Continuation
    ) {
        if failure.withLock({ $0 }) != nil || isDone { return end.finish() }
        let wall = UInt64(max(0, Date().timeIntervalSince1970 * 1000))
        store.beat(at: wall)
        if diskMonitor.tick(at: now) { renewal.withLockIfAvailable { $0 = .now } }
        guard post(.tick(wall: wall)) else { return end.finish() }
        let quiet = contentLane.isBusy ? 0 : (quiet + 1) % 5
        if quiet == 0 { feed.yield(.roll) }
        changeHub.beat(at: Int(uptime.components.seconds))
        // Servers that start together find each other in less than the usual pause.
        loop.scheduleTask(in: .milliseconds(uptime < .seconds(2) ? 50 : 200)) {
            self.tick(on: loop, quiet: quiet, end: end)
        }
    }

    /// - Returns: whether the engine will take it; not once the node ends.
    @discardableResult
    func post(_ input: Input) -> Bool {
        if case .enqueued = feed.yield(.input(input)) { true } else { false }
    }

    /// Counts an event, for metrics.
    package func count(_ event: NodeEvent) { counters.withLock { $0.events.add(event) } }

    /// Asks the engine for what it knows now.
    package func snapshot() async -> NodeSnapshot { await ask(Item.snapshot, or: NodeSnapshot()) }

    /// The other servers of this site that are there.
    package func neighbours() async -> Neighbours { await ask(Item.neighbours, or: Neighbours()) }

    func purgeEvidence() async -> PurgeEvidence {
        await ask(Item.purgeEvidence, or: PurgeEvidence())
    }

    private func ask<Value: Sendable>(
        _ item: (CheckedContinuation<Value, Never>) -> Item, or fallback: Value
    ) async -> Value {
        await withCheckedContinuation { continuation in
            switch feed.yield(item(continuation)) {
            case .enqueued: break
            default: continuation.resume(returning: fallback)
            }
        }
    }

    /// Compares with every peer now.
    package func syncNow() { post(.syncNow) }

    private func drive(_ port: LinkPort, _ beacons: BeaconPort, listening: Int) async {
        let identity = store.identity
        var generator = SystemRandomNumberGenerator()
        var engine = Engine(
            own: identity.certificate, membership: membership(listening, seed: generator.next()),
            seeds: addresses(ofSeeds: identity.seeds),
            configuredSeeds: addresses(ofSeeds: configuration.seeds),
            secrets: identity.secrets.changes, tuning: configuration.engineTuning,
            seed: generator.next(), now: now)
        for await item in inbox {
            switch item {
            case .input where Task.isCancelled:
                // Whoever ends leaves what waits to its peers: they hold it.
                break
            case .input(let input):
                if case .message(let id, let bytes) = input {
                    backlog.withLock { $0.take(bytes.count, of: id) }
                }
                perform(engine.step(input, at: now), port, beacons: beacons, listening: listening)
            case .roll:
                let roll = engine.membership.roll
                let owned = partitions.update(engine.partitions, gateway: engine.membership.gateway)
                if let reading = engine.clockReading(now: now) { contentLane.setClock(reading) }
                contentLane.tick(roll.neighbours, gone: roll.gone, owned: owned)
                post(.downloading(contentLane.downloads))
            case .neighbours(let continuation):
                let linked = Set(engine.peers.map(\.certificate.node))
                let site = engine.membership.members.filter {
                    $0.site == identity.certificate.ticket.site
                }
                continuation.resume(
                    returning: Neighbours(
                        linked: linked.intersection(site.map(\.node)),
                        alive: Set(site.filter { $0.state == .alive }.map(\.node))))
            case .purgeEvidence(let continuation):
                continuation.resume(returning: engine.purgeEvidence(now: now))
            case .snapshot(let continuation):
                var counters = counters.withLock { $0.named }
                counters[NodeEvent.halfOpenRefused.rawValue] = port.refused
                counters[NodeEvent.beaconReadingPaused.rawValue] = UInt64(beacons.pauses)
                counters[NodeEvent.datagramUnsent.rawValue] = UInt64(
                    datagramPort.withLock { $0?.unsent } ?? 0)
                counters[NodeEvent.strangerOverLimit.rawValue] = discoveryLog.withLock {
                    $0.overflow
                }
                counters.merge(engine.counters.named) { $0 + $1 }
                counters.merge(engine.membership.counters.named) { $0 + $1 }
                counters.merge(contentLane.counters) { $0 + $1 }
                continuation.resume(
                    returning: NodeSnapshot(
                        at: now, peers: engine.peers, overdue: engine.overdue(at: now),
                        members: engine.membership.byNode,
                        exchanges: engine.allExchanges, reports: engine.reports,
                        clockError: engine.clockError, hasTwin: engine.hasTwin(now),
                        addresses: engine.addresses,
                        gateway: engine.membership.gateway,
                        successor: engine.successor(of: identity.certificate),
                        doubles: engine.doubles, waiting: engine.waitingBoxes(now),
                        locked: engine.lockedServers(now), keepers: engine.keepers,
                        counters: counters, discovery: discovery(beacons),
                        centre: engine.centreReach(now: now), unsent: engine.unsent(now: now),
                        missing: engine.missing))
            }
        }
        let unsaved = engine.takeUnsaved(now: now, isStopping: true)
        _ = unsaved.flatMap { StoreWork($0) }?.perform(on: store)
    }

    /// What is said to one peer in a row goes out in one piece.
    private func perform(
        _ effects: [Effect], _ port: LinkPort, beacons: BeaconPort, listening: Int
    ) {
        var words: (link: LinkID, messages: [[UInt8]])?
        for effect in effects {
            if case .send(let id, let message) = effect, words?.link == id {
                words?.messages.append(message.encoded)
                continue
            }
            if let words { connection(words.link)?.send(words.messages) }
            words = nil
            if case .send(let id, let message) = effect {
                words = (id, [message.encoded])
            } else {
                perform(effect, port, beacons: beacons, listening: listening)
            }
        }
        if let words { connection(words.link)?.send(words.messages) }
    }

    private func perform(
        _ effect: Effect, _ port: LinkPort, beacons: BeaconPort, listening: Int
    ) {
        switch effect {
        case .send(let id, let message): connection(id)?.send([message.encoded])
        case .close(let id, let reason):
            if reason.isOfGonePeer { connection(id)?.abort() } else { connection(id)?.close() }
            post(.linkDown(id, reason: reason))
        case .dial(let address): dial(address, port)
        case .beacon(let counter):
            guard configuration.discovery, let port = UInt16(exactly: listening) else { return }
            let beacon = Beacon(
                epoch: store.identity.secrets.newest.epoch, node: certificate.node,
                incarnation: store.incarnation, port: port, counter: counter)
            beacons.send(
                beacon.encoded(
                    mesh: store.identity.root.meshID,
                    key: store.identity.secrets.newest.beaconKey))
        case .datagram(let address, let bytes): send(bytes, to: address)
        case .correctClock(let duration):
            logger.log(
                .clockCorrected,
                "The system clock disagrees with the peers; compensating for the offset",
                metadata: ["seconds": "\(duration.seconds)"])
            store.correctClock(by: duration.nanoseconds / 1_000_000)
        case .adopt(let bytes): writeFile { self.take(secret: bytes) }
        case .enrol(let bytes): writeFile { self.take(approved: bytes) }
        case .handedOver(let answer): handedOver(answer)
        case .acknowledged(let number, let reached): acknowledged(number, reached)
        case .transfer(let id, let wish):
            store.transfer(wish) { _ = self.post(.transferred(id)) }
        case .rightsSought(let number, let holder): rightsSought(number, from: holder)
        case .keeper(let address): noteKeeper(address)
        case .fleetApplied(let receipt, let seeds): fleetRecorder.add(receipt, seeds)
        case .note(let notice, let id):
            logger.log(
                notice.code, "\(notice)", metadata: id.map { ["link.id": "\($0.number)"] } ?? [:])
        case .compare, .ingest, .read, .keep, .show, .heed, .remember, .depart, .keepKey,
            .findKey, .measure, .look, .rewriteUnproven, .keepReports, .succession:
            if let work = StoreWork(effect) { lane.add(work) }
        }
    }

    private func connection(_ id: LinkID) -> LinkConnection? {
        connections[id]
    }
}
