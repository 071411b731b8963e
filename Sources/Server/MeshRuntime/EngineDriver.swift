// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshEngine
internal import MeshLink
internal import MeshReplication
internal import MeshStore

/// Steps the engine and performs its effects. One thread owns it, and it never waits for the disk.
///
/// *Rights* are the amount that a server may subtract from a bounded counter. A stopping server can
/// leave its rights in a neighbour's *custody*. `Effect` documents each effect.
package struct EngineDriver {
    package private(set) var engine: Engine
    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    private let scheduler: any RuntimeScheduler
    private let requests: StoreRequestQueue
    private let writes: WriteCoordinator
    private let rebalancer: RightsRebalancer
    private let catchUp: CatchUpMonitor
    private let handover: HandoverWriter
    private let incidents: IncidentPublisher

    init(
        _ engine: Engine, writer: StoreWriter, scheduler: any RuntimeScheduler,
        requests: StoreRequestQueue, writes: WriteCoordinator, rebalancer: RightsRebalancer,
        catchUp: CatchUpMonitor, handover: HandoverWriter
    ) {
        incidents = IncidentPublisher(writer: writer)
        self.catchUp = catchUp
        self.handover = handover
        self.rebalancer = rebalancer
        (self.engine, self.writer, self.scheduler) = (engine, writer, scheduler)
        (self.requests, self.writes) = (requests, writes)
    }

    /// Handles one input. Consecutive messages for one link are sent in one write.
    ///
    /// A tick also checks for a clone of this server, and schedules two background jobs: publishing
    /// incidents for the operator, and checking whether the database has caught up with its peers.
    package mutating func step(_ input: Input, on host: some NodeHost) {
        let effects: [Effect] = engine.step(input, at: scheduler.now)
        var rest: ArraySlice<Effect> = effects[...]
        while let effect = rest.popFirst() { perform(effect, followedBy: &rest, on: host) }
        if case .cloneBeaconReceived = input { incidents.countCloneBeacon() }
        guard case .tick = input else { return }
        if incidents.detectClone(of: engine, now: scheduler.now) { scheduler.post(.cloneDetected) }
        if let work = incidents.nextPass(of: engine, now: scheduler.now) {
            scheduler.runStoreWork(mayBlock: true, work)
        }
        if let work = catchUp.nextPass(of: engine) { scheduler.runStoreWork(mayBlock: true, work) }
    }

    /// Saves the reports that the engine holds only in memory. This blocks on the disk.
    package mutating func stop() {
        store.attempt("save the state of the catch-up", catchUp.save)
        guard let request = engine.takeUnsaved(now: scheduler.now, isStopping: true) else { return }
        _ = StoreRequestHandler(writer: writer).respond(to: request)
    }

    private func perform(
        _ effect: Effect, followedBy rest: inout ArraySlice<Effect>, on host: some NodeHost
    ) {
        switch effect {
        case .send(let link, let message):
            var messages: [[UInt8]] = [message.encoded]
            while case .send(link, let next)? = rest.first {
                messages.append(next.encoded)
                rest.removeFirst()
            }
            host.send(messages, on: link)
        case .close(let link, let reason):
            host.close(link, reason: reason)
            scheduler.post(.linkDown(link, reason: reason))
        case .dial(let address, let avoided): host.dial(address, avoiding: avoided)
        case .openTunnel(let tunnel): host.open(tunnel)
        case .tunnel(let tunnel, let event): host.deliver(event, to: tunnel)
        case .datagram(let address, let bytes): host.send(datagram: bytes, to: address)
        case .beacon(let counter): host.sendBeacon(counter: counter)
        case .ingest(let link, let incoming): requests.ingest(incoming, from: link)
        case .store(let request): requests.add(request)
        case .transferRights(let link, let request):
            scheduler.runStoreWork(mayBlock: false) { [writer, scheduler] in
                writer.transfer(request) { scheduler.post(.rightsTransferred(link)) }
            }
        // A fence is a promise never to apply a client's request that a neighbour has refused.
        case .storeFence(let link, let requestID, let fence):
            scheduler.runStoreWork(mayBlock: false) { [writer, scheduler] in
                writer.retries.fence(fence) {
                    scheduler.post(.fenceDecided(link, requestID, isStored: $0))
                }
            }
        case .fenceRoundEnded(let requestID, let isComplete):
            writes.fenceRoundEnded(requestID, isComplete: isComplete)
        case .rightsChanged(let update):
            store.rights.apply(update)
            rebalancer.directoryChanged(update, now: scheduler.now)
            // Rights taken over from a former neighbour must survive a restart.
            guard case .caughtUpWithFormer = update else { break }
            scheduler.runStoreWork(mayBlock: true) { [store] in
                store.attempt("save the inherited counter rights", store.rights.saveFormerServers)
            }
        case .changeCustody(let changes): for change in changes { handover.perform(change) }
        case .readyToStop: handover.continueShutdown()
        case .correctClock(let offset):
            host.report(.clockCorrected(by: offset))
            writer.correctClock(by: offset.nanoseconds / 1_000_000)
        case .setWriteTimer(let delay):
            _ = scheduler.post(.writeTimerFired, after: delay, repeating: nil)
        case .acknowledged(let requestID, let status): writes.acknowledged(requestID, status)
        case .rightsSearchEnded(let requestID, let holder):
            writes.rightsSearchEnded(requestID, mayHaveRights: holder != nil)
        case .saveMeshSecret(let bytes): host.save(.secret(bytes))
        case .saveApproval(let bytes): host.save(.approval(bytes))
        case .saveKeyHolder(let address): if let address { host.save(.escrowAddress(address)) }
        case .saveFleetReceipt(let receipt, let seeds): host.save(.fleet(receipt, seeds))
        case .handedOver(let decision): host.report(.handOverDecided(decision))
        case .log(let notice, let link): host.report(.notice(notice, link))
        }
    }
}
