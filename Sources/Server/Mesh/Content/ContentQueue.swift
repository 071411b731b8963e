// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Logging
internal import MeshContent
internal import MeshContentStore
internal import MeshCore
internal import MeshEngine
internal import MeshIdentity
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTransport
internal import MeshTrust
internal import Synchronization

/// The serial queue for all work on content (published releases of files). A separate queue keeps
/// hashing and file I/O from delaying network connections and record writes.
///
/// The queue passes the node's events to `ContentWorker`, whose `exchange` transfers files between
/// peers. The queue then carries out the worker's output: sending messages, writing records,
/// computing patches and running the probe, a command that checks a release's health.
final class ContentQueue: Sendable {
    /// The worker's state as of its last step, for other threads.
    private struct Snapshot {
        var served: [String: ServedChannel] = [:]
        /// A token that is invalidated when `served` changes, so that readers can cache results.
        var servedValidity = Validity()
        var workerEvents = Counters<NodeEvent>()
        var exchangeEvents = Counters<ContentEvent>()
        var wanBytes: UInt64 = 0
        var lanBytes: UInt64 = 0
        var isBusy = true
        var downloads: [Digest: UInt64] = [:]
    }

    private final class Flag: Sendable {
        let isSet = Atomic<Bool>(false)
    }

    private static let heartbeatInterval = Duration.seconds(900)

    let writer: StoreWriter
    var store: StoreReader { writer.reader }
    let rejections: RejectionMonitor
    let verifier = FileVerifier()
    /// The files that requests found corrupt, until the queue starts their repair.
    private let corruptFiles = Mutex<[Digest: Set<Int>]>([:])
    /// Keeps ticks from piling up behind a stalled disk.
    private let isTickQueued = Atomic<Bool>(false)
    private let isFleetNeeded: Atomic<Bool> = Atomic(false)
    private let isReloadQueued: Atomic<Bool> = Atomic(false)
    private let probeCommand: String?
    let probeOrigin: Mutex<String?> = Mutex(nil)
    /// How many probe commands are running for each channel.
    let runningProbes: Mutex<[String: Int]> = Mutex([:])
    private let connections: LinkTable
    let clock: any NodeClock
    private let queue = DispatchQueue(label: "mesh.content")
    private let worker: Mutex<ContentWorker>
    /// Is used only on the queue.
    let records: Mutex<ContentRecordReader>
    private let snapshot = Mutex(Snapshot())
    private let events = Mutex(Counters<NodeEvent>())
    /// Bounds the messages that wait on the queue. Its `add` returns false at the limit.
    private let backlog = Mutex(InboundBacklog())
    private let unreadFeedRanges = Mutex(UnreadFeedRanges())
    private let clockReading = Mutex<ClockReading?>(nil)
    private let nextHeartbeat: Mutex<Instant>
    private let closed: Flag

    init(
        writer: StoreWriter, settings: ContentSettings, logger: Logger, connections: LinkTable,
        rejections: RejectionMonitor, clock: any NodeClock
    ) throws {
        let closed = Flag()
        self.closed = closed
        self.writer = writer
        self.connections = connections
        self.rejections = rejections
        self.clock = clock
        probeCommand = settings.probe
        nextHeartbeat = Mutex(clock.now)
        let reader = ContentRecordReader(store: writer.reader, logger: logger) {
            closed.isSet.load(ordering: .relaxed)
        }
        records = Mutex(reader)
        worker = Mutex(
            try ContentWorker(
                server: RolloutMember(writer.reader.fleetConfig.certificate), settings: settings,
                logger: logger, clock: clock, report: writer.reader.report(operation:error:)))
    }

    var served: [String: ServedChannel] { snapshot.withLock { $0.served } }
    var servedValidity: Validity { snapshot.withLock { $0.servedValidity } }

    /// Whether a transfer, an activation or a probe is under way, so ticks should be frequent.
    var isBusy: Bool { snapshot.withLock { $0.isBusy } }

    /// The bytes received so far, for each release that is being downloaded from peers.
    var downloads: [Digest: UInt64] { snapshot.withLock { $0.downloads } }

    /// The keys appear in metrics, so they must stay stable.
    var counters: [String: UInt64] {
        let last = snapshot.withLock { $0 }
        var all = ["content_bytes_far": last.wanBytes, "content_bytes_near": last.lanBytes]
        let queueEvents = events.withLock { $0.byName }
        for part in [queueEvents, last.workerEvents.byName, last.exchangeEvents.byName] {
            all.merge(part) { $0 + $1 }
        }
        return all
    }

    // MARK: The queue

    private func perform(_ body: @escaping @Sendable (inout ContentWorker) -> Void) {
        queue.async {
            if self.closed.isSet.load(ordering: .relaxed) { return }
            self.worker.withLock { worker in
                body(&worker)
                self.applyOutput(&worker)
            }
        }
    }

    func run<T: Sendable>(
        _ body: @escaping @Sendable (inout ContentWorker) throws -> T
    ) async throws -> T {
        try await queue.perform {
            try self.worker.withLock { worker in
                defer { self.applyOutput(&worker) }
                return try body(&worker)
            }
        }
    }

    private func applyOutput(_ worker: inout ContentWorker) {
        let output = worker.takeOutput()
        let next = Snapshot(
            served: output.served ?? served,
            servedValidity: output.changesServed ? Validity() : servedValidity,
            workerEvents: worker.events,
            exchangeEvents: worker.exchange.counters, wanBytes: worker.exchange.wanBytes,
            lanBytes: worker.exchange.lanBytes, isBusy: worker.isBusy,
            downloads: worker.exchange.downloads.filter { worker.uploads[$0.key] == nil })
        // A probe may request the release over HTTP, so update `snapshot` before starting probes.
        snapshot.withLock { current in
            if current.servedValidity !== next.servedValidity {
                current.servedValidity.invalidate()
            }
            current = next
        }
        for (sender, cause) in output.rejections { rejections.record(cause, from: sender) }
        for link in output.linksToClose { connections[LinkID(link)]?.close() }
        for (link, messages) in output.messages { connections[LinkID(link)]?.send(messages) }
        for work in output.background { start(work) }
    }

    private func start(_ work: ContentWorker.Background) {
        switch work {
        case .probe(let channel, let number, let run):
            guard let probeCommand else { return }
            DispatchQueue.global().async {
                self.runningProbes.withLock { $0[channel, default: 0] += 1 }
                defer { self.runningProbes.withLock { $0[channel, default: 0] -= 1 } }
                let (outcome, error) = ProbeCommand.run(
                    probeCommand,
                    on: number, of: channel, origin: self.probeOrigin.withLock { $0 })
                self.perform {
                    $0.probeErrors[channel] = error
                    $0.submit(.probed(channel: channel, run: run, outcome))
                }
            }
        case .compute(let delta, let reader):
            DispatchQueue.global().async {
                let outcome: Delta.Outcome = delta.compute(from: reader)
                self.perform { $0.exchange.computed(delta, outcome, now: self.clock.now) }
            }
        case .report(let statuses): report(statuses)
        // The key alone encodes the decision to open a rollout's next stage or to halt it.
        case .decide(let decision): writeEmptyRecord(decision.key, in: NamespacePolicy.scope)
        }
    }

    private func report(_ statuses: [ChannelProgress]) {
        let certificate = store.identity.certificate
        guard let key = try? ChannelProgress.key(of: certificate.node) else { return }
        let scope = CopyCodec.statusScope(at: certificate.ticket.site)
        let write = Write(
            .put, key, contentType: "application/octet-stream",
            body: ChannelProgress.encode(statuses))
        writer.write(WriteRequest(scope: scope, writes: [write])) { result in
            guard case .failure = result else { return }
            self.events.withLock { $0.add(.contentStatusUnwritten) }
            self.perform { $0.submit(.reportFailed) }
        }
    }

    /// Ignores a failure, because both callers write again later.
    private func writeEmptyRecord(_ key: String, in scope: Scope) {
        guard let key = try? RecordKey(key) else { return }
        let write = Write(.put, key, contentType: "text/plain")
        writer.write(WriteRequest(scope: scope, writes: [write])) { _ in }
    }

    /// A central server writes a heartbeat record, whose age tells sites how stale their data is.
    private func sendHeartbeat(at now: Instant) {
        let scope = Scope(namespace: ContentSpecification.heartbeatNamespace, audience: .all)
        guard nextHeartbeat.withLock({ $0 }) <= now,
            store.identity.certificate.allows(.govern, scope)
        else { return }
        nextHeartbeat.withLock { $0 = now.advanced(by: Self.heartbeatInterval) }
        writeEmptyRecord("time", in: scope)
    }

    // MARK: Events from the node

    /// Returns once the releases that were active before the start are served again.
    func open() async {
        await withCheckedContinuation { (serving: CheckedContinuation<Void, Never>) in
            perform { worker in
                let records = self.records.withLock { $0.readAll(at: self.clock.now) }
                self.applyOutput(&worker)
                serving.resume()
                worker.submit(.records(records))
                worker.refreshServed()
            }
        }
    }

    /// Waits for the work in progress. Queued work is dropped, and recurs after the next start.
    func close() async {
        closed.isSet.store(true, ordering: .relaxed)
        await queue.perform {}
    }

    func linkUp(_ link: UInt64, _ certificate: Certificate) {
        let isSameSite = certificate.ticket.site == store.identity.certificate.ticket.site
        perform {
            $0.exchange.linkUp(
                link, self.store.fleetConfig.state.withCurrentGroups(certificate), isLAN: isSameSite
            )
        }
    }

    func linkDown(_ link: UInt64) {
        perform { $0.exchange.linkDown(link, now: self.clock.now) }
    }

    func linkProgressed(_ link: UInt64) {
        perform { $0.exchange.progressed(link, now: self.clock.now) }
    }

    func receive(_ bytes: [UInt8], from link: UInt64) {
        guard backlog.withLock({ $0.add(bytes.count, of: LinkID(link)) }) else {
            events.withLock { $0.add(.contentBacklogOverLimit) }
            connections[LinkID(link)]?.close()
            return
        }
        perform { worker in
            self.backlog.withLock { $0.remove(bytes.count, of: LinkID(link)) }
            var contentStore = worker.contentStore
            worker.exchange.receive(bytes, from: link, &contentStore, now: self.clock.now)
        }
    }

    func reportCorrupt(file: Int, of manifest: Digest) {
        let isRepairQueued = corruptFiles.withLock { files in
            defer { files[manifest, default: []].insert(file) }
            return files[manifest] != nil
        }
        if isRepairQueued { return }
        perform { worker in
            let files = self.corruptFiles.withLock { $0.removeValue(forKey: manifest) }
            worker.repair(manifest, suspects: files ?? [])
        }
    }

    func setClock(_ reading: ClockReading) { clockReading.withLock { $0 = reading } }

    /// Applies a change in the groups that sites belong to.
    func regroup() {
        perform { worker in
            worker.exchange.regroup(by: self.store.fleetConfig.state)
            worker.submit(.regrouped(RolloutMember(self.store.fleetConfig.certificate)))
            worker.refreshServed()
        }
    }

    /// Rereads the records, because a revocation may have removed some. Queued calls are coalesced.
    func reloadRecords() {
        if isReloadQueued.exchange(true, ordering: .sequentiallyConsistent) { return }
        perform { worker in
            self.isReloadQueued.store(false, ordering: .sequentiallyConsistent)
            let records = self.records.withLock { $0.reload(at: self.clock.now) }
            worker.submit(.records(records))
        }
    }

    /// Reads the change feed, but only if a system namespace has changed (`touchesMesh`).
    func changed(_ update: FeedUpdate) {
        guard update.touchesMesh else { return }
        let mustQueueRead: Bool = unreadFeedRanges.withLock { $0.add(update) }
        guard mustQueueRead else { return }
        perform { worker in
            var records: [RolloutRecord] = []
            for range in self.unreadFeedRanges.withLock({ $0.take() }) {
                records += self.records.withLock { $0.read(range, at: self.clock.now) }
            }
            worker.submit(.records(records))
        }
    }

    /// - Parameters:
    ///   - sitePeers: the other live servers of this site.
    ///   - gone: the servers that left or were replaced.
    ///   - owned: the sites that this server's shard of the centre owns; nil if it sees every site.
    ///   - issues: lists the issue codes of each reporting server, which only a rollout needs.
    func tick(
        _ sitePeers: [NodeID], gone: Set<NodeID>, owned: [SiteRange]?,
        issues: () -> [NodeID: Set<String>]
    ) {
        if isTickQueued.exchange(true, ordering: .relaxed) { return }
        let reported: [NodeID: Set<String>] =
            isFleetNeeded.load(ordering: .relaxed) ? issues() : [:]
        perform { worker in
            self.isTickQueued.store(false, ordering: .relaxed)
            var fleet: [RolloutMember] = []
            worker.wallClock.reading = self.clockReading.withLock { $0 }
            let needsFleet: Bool = worker.rollout.needsFleet(at: worker.time)
            self.isFleetNeeded.store(needsFleet, ordering: .relaxed)
            if needsFleet {
                let missing: MissingRecords = self.store.accessScopes.missingRecords
                worker.submit(.refilling(missing.mayAffect(NamespacePolicy.scope)))
                // After a failed read the fleet is empty, so no staged rollout advances this time.
                let certificates: [Certificate] =
                    self.store.attempt("load the known servers") {
                        try self.store.certificates.latest()
                    } ?? []
                fleet = certificates.filter { !gone.contains($0.node) }
                    .map(self.store.fleetConfig.state.withCurrentGroups).map { RolloutMember($0) }
                for index in fleet.indices { fleet[index].issues = reported[fleet[index].node] }
                worker.submit(.owns(owned))
            }
            if self.records.withLock({ $0.needsFullRead }) {
                let records = self.records.withLock { $0.readAll(at: self.clock.now) }
                worker.submit(.records(records))
            }
            worker.tick(sitePeers: sitePeers, fleet: fleet)
            self.sendHeartbeat(at: self.clock.now)
        }
    }
}

extension RolloutMember {
    init(_ certificate: Certificate) {
        self.init(
            node: certificate.node, site: certificate.ticket.site,
            groups: certificate.groups,
            isCoordinator: certificate.allows(.govern, NamespacePolicy.scope),
            isShard: certificate.ticket.shard != nil)
    }
}
