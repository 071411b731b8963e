// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshLink
internal import MeshMembership
internal import MeshReplication
internal import MeshRules
internal import MeshRuntime
internal import MeshSQLite
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Runs the server processes: it drives each engine and store in virtual time, as `MeshNode` does
/// in real time, and restarts a process whose disk has failed, as a supervisor does.
///
/// No other component starts or stops a server, or gives an input to its engine.
final class Servers {
    /// What clients, operators and checkers react to.
    enum Event {
        case started
        /// Consumers have noticed the start, and connect again.
        case consumersReconnect
        case storeChanged
        /// A disk that only pretended to sync has lost its power.
        case lostSyncedWrites
        /// The server has sent this encoded replica acknowledgement.
        case sentHolding([UInt8])
        case handoffDecided(HandOver)
    }

    typealias Response = Result<[Receipt], StoreError>

    struct Call {
        let request: WriteRequest
        let responded: (Response) -> Void
        /// Runs instead if the process ends between the commit and the response.
        let died: () -> Void
    }

    private final class Runtime {
        /// Inputs that wait while the process is paused or the engine is in a step.
        var inbox: [Input] = []
        var isStepping: Bool = false
        /// When the store will have finished its queue.
        var storeFree = Instant(nanoseconds: 0)
        var rightsSearches: [UInt64: (CounterRights.Holder?) -> Void] = [:]
        /// The process that a restored snapshot continues at the next start.
        var saved: SimulatedNode.SavedProcess?
    }

    var observer: (Event, SimulatedNode) -> Void = { _, _ in }

    private let scheduler: Scheduler
    private let log: RunLog
    private let network: SimulatedNetwork
    private let monitor: ServerMonitor
    private var runtimes: [Runtime] = []
    private var lastAckNumber: UInt64 = 0
    private var ackWaiters: [UInt64: (Acknowledgements.Reached) -> Void] = [:]

    init(scheduler: Scheduler, log: RunLog, network: SimulatedNetwork, monitor: ServerMonitor) {
        (self.scheduler, self.log, self.network, self.monitor) = (scheduler, log, network, monitor)
        network.deliver = { [unowned self] input, node in post(input, to: node) }
    }

    private func runtime(of node: SimulatedNode) -> Runtime {
        while runtimes.count <= node.index { runtimes.append(Runtime()) }
        return runtimes[node.index]
    }

    /// Schedules an event that is dropped if the present process ends first.
    private func schedule(
        after delay: Duration, on node: SimulatedNode, _ event: @escaping () -> Void
    ) {
        let process: Int = node.process
        scheduler.schedule(after: delay) { if node.process == process { event() } }
    }

    // MARK: Starting and stopping

    /// - Parameter saved: The process that continues, if the machine is restored from a snapshot.
    func start(_ node: SimulatedNode, continuing saved: SimulatedNode.SavedProcess? = nil) {
        guard !node.isUp, !node.isRetired else { return }
        let runtime: Runtime = runtime(of: node)
        network.powerOn(node)
        node.process += 1
        node.isPaused = false
        (runtime.inbox, runtime.saved) = ([], saved ?? runtime.saved)
        do throws(StoreError) {
            try node.openStore(seed: scheduler.draw(), memory: runtime.saved) {
                monitor.record($0, at: node)
            }
        } catch { return startFailed(node, with: error) }
        runtime.saved = nil
        guard let store = node.store else { return }
        let (ticket, now) = (node.identity.certificate.ticket, scheduler.now)
        let membership = Membership(
            Membership.Identity(
                key: node.identity.nodeKey, mesh: node.identity.root.meshID, site: ticket.site,
                isCentral: ticket.isCentral),
            incarnation: store.incarnation, port: 7374, seed: scheduler.draw(), now: now)
        node.firstRequestTime =
            scheduler.chance(0.5) ? now : now.advanced(by: scheduler.jittered(.seconds(8), by: 0.9))
        var tuning = EngineTuning()
        tuning.rewriteInterval = .seconds(5)
        node.engine = Engine(
            own: node.identity.certificate, membership: membership,
            seeds: node.identity.seeds.compactMap { Address($0) }, tuning: tuning,
            seed: scheduler.draw(), now: now)
        runtime.storeFree = now
        monitor.recordStart(of: node, generation: store.author.life)
        let revocations = (try? store.revocations.all()) ?? []
        observer(.started, node)
        schedule(after: .milliseconds(scheduler.draw(below: 1000)), on: node) {
            self.observer(.consumersReconnect, node)
        }
        post(.revoked(revocations), to: node)
        post(.known(KnownNode.all(in: store)), to: node)
        post(.keepsLosers(of: (try? store.logs.nodesWithLosers()) ?? []), to: node)
        tick(node, process: node.process)
    }

    private func startFailed(_ node: SimulatedNode, with error: StoreError) {
        if node.disk.isDead {
            cutPower(node)
            log.mark(.diedRecovering)
        } else if error.isIOError || (node.disk.fault == .full && error.mayBeLackOfSpace) {
            log.mark(.diskFailed)
        } else {
            return log.fail("\(node.name) does not start: \(error)")
        }
        scheduler.schedule(after: .seconds(2)) { self.start(node) }
    }

    /// Shuts the process down cleanly.
    func stop(_ node: SimulatedNode) {
        guard node.isUp else { return }
        for link in network.links(of: node) { network.send(.goodbye, on: link, from: node) }
        endProcess(node)
        if node.disk.isDead {
            network.powerOff(node)
            loseUnsyncedWrites(node)
        }
        network.closeLinks(of: node, reason: "goodbye")
        log.say("\(node.name) was stopped")
    }

    /// Ends the process at once. The machine keeps what the process had written.
    func kill(_ node: SimulatedNode) {
        guard node.isUp else { return }
        node.disk.freeze()
        endProcess(node)
        node.disk.thaw()
        network.closeLinks(of: node, reason: "reset")
        log.say("\(node.name) was killed")
    }

    /// Cuts the power of a machine whose process is running.
    func crash(_ node: SimulatedNode) {
        guard node.isUp else { return }
        node.disk.freeze()
        endProcess(node)
        network.dropLinks(of: node)
        network.powerOff(node)
        cutPower(node)
    }

    /// Switches a machine off for good.
    func retire(_ node: SimulatedNode) {
        crash(node)
        network.powerOff(node)
        node.isRetired = true
        node.process += 1
    }

    func pause(_ node: SimulatedNode) { node.isPaused = true }

    func resume(_ node: SimulatedNode) {
        node.isPaused = false
        drain(node)
        network.deliverHeldSegments()
    }

    /// Closes the stores, and releases the callbacks that hold other components.
    func tearDown(_ nodes: [SimulatedNode]) {
        for node in nodes {
            node.disk.freeze()
            endProcess(node)
        }
        (runtimes, ackWaiters) = ([], [:])
    }

    private func endProcess(_ node: SimulatedNode) {
        node.store?.close()
        (node.store, node.engine) = (nil, nil)
        node.process += 1
    }

    private func cutPower(_ node: SimulatedNode) {
        let wasLying: Bool = node.disk.fault == .lying
        monitor.record(loseUnsyncedWrites(node), at: node, wasLying: wasLying)
    }

    @discardableResult
    private func loseUnsyncedWrites(_ node: SimulatedNode) -> SimulatedDisk.Loss {
        let wasLying: Bool = node.disk.fault == .lying
        node.machine.lose()
        let loss: SimulatedDisk.Loss = node.disk.cutPower(&scheduler.random)
        if wasLying { observer(.lostSyncedWrites, node) }
        return loss
    }

    // MARK: Disk failures

    /// Handles an error from a store. It fails the run unless an injected fault explains it.
    func storeFailed(at node: SimulatedNode, with error: any Error) {
        guard node.hasFault(explaining: error) else { return log.fail("\(node.name): \(error)") }
        if !node.disk.isDead { restart(node) }
    }

    /// Returns whether the process has ended.
    private func endIfDiskFailed(_ node: SimulatedNode) -> Bool {
        if node.disk.isDead {
            crash(node)
            return true
        }
        let hasFailed: Bool = node.outbox.hasFailed.withLock { $0 }
        guard hasFailed || node.storage?.needsRestart == true else { return false }
        restart(node)
        return true
    }

    private func restart(_ node: SimulatedNode) {
        log.mark(.diskFailed)
        kill(node)
        scheduler.schedule(after: .seconds(1)) { self.start(node) }
    }

    // MARK: Engine

    func post(_ input: Input, to node: SimulatedNode) {
        guard node.isUp else { return }
        runtime(of: node).inbox.append(input)
        drain(node)
    }

    private func tick(_ node: SimulatedNode, process: Int) {
        guard node.process == process, node.isUp else { return }
        if !node.isPaused {
            node.store?.beat(at: node.clock.wall)
            post(.tick(wall: node.clock.wall), to: node)
        }
        monitor.checkAfterTick(node, at: scheduler.now)
        scheduler.schedule(after: scheduler.jittered(.milliseconds(200), by: 0.1)) {
            self.tick(node, process: process)
        }
    }

    /// An effect may post an input, which then waits for the present step to end.
    private func drain(_ node: SimulatedNode) {
        let runtime: Runtime = runtime(of: node)
        guard !runtime.isStepping, !node.isPaused else { return }
        runtime.isStepping = true
        defer { runtime.isStepping = false }
        while !runtime.inbox.isEmpty, node.isUp, log.failure == nil {
            let input: Input = runtime.inbox.removeFirst()
            let effects: [Effect] = node.engine?.step(input, at: scheduler.now) ?? []
            if let fault = LivenessChecker.fault(of: node, after: input) { log.fail(fault) }
            log.traceStep(node: node.index, effectCount: effects.count)
            for effect in effects where node.isUp { perform(effect, at: node) }
        }
    }

    private func perform(_ effect: Effect, at node: SimulatedNode) {
        switch effect {
        case .send(let link, let message):
            log.trace(message.encoded.prefix(64))
            if case .holding(let bytes) = message { observer(.sentHolding(bytes), node) }
            network.send(message, on: link, from: node)
        case .close(let link, let reason):
            if reason == .silence { log.mark(.linkLost) }
            network.close(link, at: node, reason: "\(reason)")
        case .dial(let address):
            log.trace(address.description.utf8)
            network.dial(address, from: node)
        case .datagram(let address, let bytes):
            log.trace(bytes.prefix(32))
            network.send(datagram: bytes, from: node, to: address)
        case .beacon(let counter): network.sendBeacon(from: node, counter: counter)
        case .correctClock(let duration):
            node.store?.correctClock(by: duration.nanoseconds / 1_000_000)
            log.mark(.clockCorrected)
        case .adopt, .enrol, .keeper, .fleetApplied:
            preconditionFailure("no scenario changes the secret, approves or seals a server")
        case .handedOver(let answer): observer(.handoffDecided(answer), node)
        case .acknowledged(let number, let reached):
            guard let waiter = ackWaiters.removeValue(forKey: number) else {
                return log.fail("\(node.name): a write was acknowledged twice, or was never to be")
            }
            log.say("\(node.name) acknowledges \(number) as on \(reached.holders.count) disks")
            waiter(reached)
        case .transfer(let link, let wish): transferRights(wish, on: link, at: node)
        case .rightsSought(let number, let holder):
            runtime(of: node).rightsSearches.removeValue(forKey: number)?(holder)
        case .note(let notice, _): log.say("\(node.name): \(notice)")
        case .compare, .ingest, .read, .keep, .show, .heed, .remember, .depart, .keepKey,
            .findKey, .measure, .look, .rewriteUnproven, .keepReports, .succession:
            if let work = StoreWork(effect) { enqueue(work, at: node) }
        }
    }

    // MARK: Store

    private func enqueue(_ work: StoreWork, at node: SimulatedNode) {
        let (runtime, process) = (runtime(of: node), node.process)
        let factor: Int = node.disk.fault == .slow ? 100 : 1
        if factor > 1 { log.mark(.diskSlow) }
        let duration: Duration = .microseconds((200 + scheduler.draw(below: 2000)) * factor)
        runtime.storeFree = max(scheduler.now, runtime.storeFree).advanced(by: duration)
        scheduler.schedule(at: runtime.storeFree) {
            if node.process == process { self.perform(work, at: node) }
        }
    }

    private func perform(_ work: StoreWork, at node: SimulatedNode) {
        guard let store = node.store else { return }
        let answer: Input?
        if case .ingest(let link, let ticket) = work {
            let result = waitForStore { store.ingest([ticket.received], done: $0) }
            let outcome = (try? result?.get())?.first ?? StoreWork.unavailable
            answer = .ingested(link, ticket, outcome)
        } else {
            answer = work.perform(on: store)
        }
        if let answer { monitor.record(storeAnswer: answer, at: node) }
        let process: Int = node.process
        settle(store, at: node)
        if let answer, node.process == process { post(answer, to: node) }
    }

    /// Passes a store's changes to its engine. Whoever changes a store directly calls this next.
    func settle(_ store: Store, at node: SimulatedNode) {
        store.settle()
        if endIfDiskFailed(node) { return }
        let inputs: [Input] = node.outbox.take()
        monitor.recordCounters(of: store, at: node)
        observer(.storeChanged, node)
        for input in inputs { post(input, to: node) }
    }

    // MARK: Requests

    func write(
        _ request: WriteRequest, at node: SimulatedNode,
        then responded: @escaping (Response) -> Void = { _ in }, died: @escaping () -> Void = {}
    ) {
        submit([Call(request: request, responded: responded, died: died)], to: node)
    }

    /// All calls but the first arrive while the store is busy, so they share one transaction.
    func submit(_ calls: [Call], to node: SimulatedNode) {
        let requests: [WriteRequest] = calls.map(\.request)
        guard let store = node.store, let first = requests.first else { return }
        let (process, transactions) = (node.process, store.writtenCount)
        let responses = Mutex<[Int: Response]>([:])
        store.write(first) { response in
            responses.withLock { $0[0] = response }
            for (index, request) in requests.enumerated().dropFirst() {
                store.write(request) { response in responses.withLock { $0[index] = response } }
            }
        }
        store.settle()
        if endIfDiskFailed(node) { return }
        if calls.count > 2, store.writtenCount == transactions + 2 { log.mark(.groupCommit) }
        monitor.recordCounters(of: store, at: node)
        observer(.storeChanged, node)
        let commits: [Input] = node.outbox.take()
        monitor.record(localCommits: commits)
        scheduler.schedule(after: .microseconds(100 + scheduler.draw(below: 3000))) {
            for (index, call) in calls.enumerated() {
                if node.process != process {
                    self.log.mark(.diedUnacknowledged)
                    call.died()
                } else if let response = responses.withLock({ $0[index] }) {
                    call.responded(response)
                }
            }
            for input in commits where node.process == process { self.post(input, to: node) }
        }
    }

    /// Waits up to five seconds for other servers to acknowledge a log.
    func awaitReplicas(
        of name: LogName, through: UInt64, level: AckLevel, at node: SimulatedNode,
        then waiter: @escaping (Acknowledgements.Reached) -> Void
    ) {
        lastAckNumber += 1
        ackWaiters[lastAckNumber] = waiter
        let want = Acknowledgements.Want(
            number: lastAckNumber, log: name, through: through, level: level,
            until: scheduler.now.advanced(by: .seconds(5)))
        schedule(after: .microseconds(scheduler.draw(below: 2000)), on: node) {
            self.post(.acknowledge(want), to: node)
        }
    }

    /// Writes to a bounded counter, and fetches the rights that it lacks from neighbours.
    func writeBounded(
        _ request: WriteRequest, at node: SimulatedNode, tries: Int = 16,
        then responded: @escaping (Response) -> Void
    ) {
        write(request, at: node) { [self] response in
            guard case .failure(.floor(let shortage)) = response else { return responded(response) }
            let number: UInt64 = scheduler.draw()
            runtime(of: node).rightsSearches[number] = { holder in
                guard holder != nil, tries > 1 else { return responded(response) }
                self.writeBounded(request, at: node, tries: tries - 1, then: responded)
            }
            post(
                .seekRights(.init(number: number, shortage.lacking, holders: shortage.holders)),
                to: node)
            for times in 1...3 {
                schedule(after: RightsSearch.patience * times, on: node) {
                    self.post(.patienceEnded, to: node)
                }
            }
        }
    }

    private func transferRights(_ wish: RightsWish, on link: LinkID, at node: SimulatedNode) {
        let process: Int = node.process
        schedule(after: .microseconds(200 + scheduler.draw(below: 3000)), on: node) {
            guard let store = node.store else { return }
            _ = waitForStore { done in store.transfer(wish) { done(true) } }
            self.settle(store, at: node)
            if node.process == process { self.post(.transferred(link), to: node) }
        }
    }

    /// A failure of the disk is no error here, because the operator imports the revocation again.
    func importRevocation(_ revocation: Revocation, at node: SimulatedNode) {
        guard let store = node.store else { return }
        guard case .success? = waitForStore({ store.revocations.add(revocation, done: $0) }) else {
            if node.disk.fault == .full || endIfDiskFailed(node) { return }
            return log.fail("\(node.name) does not take a revocation")
        }
        settle(store, at: node)
    }
}
