// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Mesh
internal import MeshContent
internal import MeshContentStore
internal import MeshCore
internal import MeshTrust

/// One server in a `TransferSimulation`: the real `ContentWorker` on a real directory. This class
/// takes the place of `ContentQueue` and of record replication.
final class TransferServer {
    let certificate: Certificate
    let root: String
    /// The open links, by their numbers.
    var links: [UInt64: TransferSimulation.Link] = [:]
    var isDiskFull: Bool = false
    private var worker: ContentWorker?
    /// The records survive a restart. Of two with the same key, the higher serial number wins.
    private var records: [String: (serial: Int, record: RolloutRecord)] = [:]
    private var serial: Int = 0
    /// Counts processes, so that the timers of one that has stopped do nothing.
    private var process: Int = 0
    private unowned let world: TransferSimulation

    init(_ certificate: Certificate, root: String, world: TransferSimulation) {
        self.certificate = certificate
        self.root = root
        self.world = world
    }

    var name: String { certificate.ticket.node }
    var site: String { certificate.ticket.site }
    var isRunning: Bool { worker != nil }
    var member: RolloutMember {
        RolloutMember(
            node: certificate.node, site: site, groups: [],
            isCoordinator: certificate.ticket.isCentral)
    }

    func start() {
        let logger = Logger(label: name) { (_: String) in SwiftLogNoOpLogHandler() }
        do {
            worker = try ContentWorker(
                server: member, settings: ContentSettings(directory: root), logger: logger,
                clock: world.scheduler.clock
            ) { [unowned self] operation, error in
                self.world.checker.fail("\(self.name) could not \(operation): \(error)")
            }
        } catch { return world.checker.fail("\(name) could not start: \(error)") }
        worker?.contentStore.freeBytes = { [unowned self] _ in self.isDiskFull ? 0 : 1 << 40 }
        let known: [RolloutRecord] = records.sorted { $0.key < $1.key }.map { $0.value.record }
        perform { $0.submit(.records(known)) }
        after(.zero) { $0.tick() }
    }

    /// Ends the process between two steps of its worker.
    func stop() {
        worker = nil
        process += 1
    }

    /// Runs one step of the worker, and carries out its output.
    func perform(_ body: (inout ContentWorker) throws -> Void) {
        guard var running = worker.take() else { return }
        do { try body(&running) } catch { world.checker.fail("\(name) failed: \(error)") }
        let output: ContentWorker.Output = running.takeOutput()
        worker = running
        if !output.linksToClose.isEmpty { world.checker.fail("\(name) got an invalid message") }
        for (number, messages) in output.messages.sorted(by: { $0.key < $1.key }) {
            guard let link = links[number] else { continue }
            for message in messages { world.send(message, on: link, from: self) }
        }
        for work in output.background { run(work) }
        if output.changesServed { world.checker.inspect(root, of: name) }
    }

    /// Uploads a release and commits it, as `ContentService` does.
    func publish(_ signed: SignedRelease, manifest: [UInt8], chunks: [Digest: [UInt8]]) {
        let release: Release = signed.release
        perform { worker in
            let missing: [Range<Int>] = try worker.beginUpload(release, manifest: manifest)
            var store: DiskContentStore = worker.contentStore
            for index in missing.joined() {
                let id: Digest? = store.layout(release.manifest)?.chunks[index].id
                let bytes: [UInt8] = id.flatMap { chunks[$0] } ?? []
                if worker.exchange.insert(release.manifest, index, bytes: bytes, store: &store)
                    != .stored
                {
                    world.checker.fail("\(name) refused an uploaded chunk")
                }
            }
        }
        write(.release(signed), key: "\(release.channel)/\(release.number)")
        perform { $0.endUploads(through: release) }
    }

    private func run(_ work: ContentWorker.Background) {
        switch work {
        case .compute(let delta, let reader):
            after(.milliseconds(20)) { server in
                let outcome: Delta.Outcome = delta.compute(from: reader)
                server.perform { $0.exchange.computed(delta, outcome, now: $0.now) }
            }
        case .report(let lines):
            after(.zero) { $0.write(.status($0.certificate.node, lines), key: $0.name) }
        case .probe, .decide: world.checker.fail("\(name) has no probe and no staged release")
        }
    }

    private func write(_ record: RolloutRecord, key: String) {
        serial += 1
        records[key] = (serial, record)
        perform { $0.submit(.records([record])) }
    }

    /// Takes the new records of the linked servers, and lets time pass.
    private func tick() {
        let peers: [TransferServer] = links.sorted { $0.key < $1.key }.flatMap { $0.value.ends }
            .filter { $0 !== self }
        var news: [RolloutRecord] = []
        for peer in peers {
            let newer = peer.records.filter { $0.value.serial > records[$0.key]?.serial ?? 0 }
            records.merge(newer) { $1 }
            news += newer.sorted { $0.key < $1.key }.map { $0.value.record }
        }
        let neighbours: [NodeID] = peers.filter { $0.site == site }.map { $0.certificate.node }
        let fleet: [RolloutMember] = world.servers.map(\.member)
        perform { worker in
            if !news.isEmpty { worker.submit(.records(news)) }
            worker.tick(sitePeers: neighbours, fleet: fleet)
        }
        after(.milliseconds(worker?.isBusy == true ? 250 : 1000)) { $0.tick() }
    }

    private func after(_ delay: Duration, _ action: @escaping (TransferServer) -> Void) {
        world.scheduler.schedule(after: delay) { [unowned self, process] in
            if self.process == process { action(self) }
        }
    }
}

extension MonotonicClock: ReadableClock {
    var wallMilliseconds: UInt64 { 1_900_000_000_000 + UInt64(now.nanoseconds / 1_000_000) }
}
