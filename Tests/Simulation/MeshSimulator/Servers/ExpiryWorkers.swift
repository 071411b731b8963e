// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshMembership
internal import MeshRules
internal import MeshRuntime
internal import MeshStore

/// Runs each simulated process's `Expirer`, which deletes keys whose time to live has passed.
///
/// Its timers count running time only.
final class ExpiryWorkers {
    private struct Worker {
        let process: Int
        let startedAt: Instant
        var expirer: Expirer
    }

    private let scheduler: Scheduler
    private let log: RunLog
    private let fleet: Fleet
    private let servers: Servers
    private var workers: [Int: Worker] = [:]

    init(scheduler: Scheduler, log: RunLog, fleet: Fleet, servers: Servers) {
        self.scheduler = scheduler
        self.log = log
        self.fleet = fleet
        self.servers = servers
    }

    func runRepeatedly() {
        for node in fleet.nodes where !node.isPaused && node.disk.fault != .hung { run(at: node) }
        scheduler.schedule(after: .seconds(1), runRepeatedly)
    }

    private func run(at node: SimulatedNode) {
        guard let store = node.store, let engine = node.engine else { return }
        let now: Instant = scheduler.now
        var worker: Worker =
            workers[node.index].flatMap { $0.process == node.process ? $0 : nil }
            ?? Worker(
                process: node.process, startedAt: now,
                expirer: Expirer(store.writer) { [clock = scheduler.clock] in clock.now })
        let duty = ExpiryTurns(
            of: store.reader, members: engine.membership.byNode, syncStates: engine.syncStates,
            uptime: now.since(worker.startedAt), now: now)
        do {
            while try worker.expirer.step(duty, write: { write($0, to: store) }) {}
            try worker.expirer.saveProgress(isStopping: false)
        } catch {
            if !node.mayFailOperation(with: error) { log.fail("\(node.name): \(error)") }
        }
        workers[node.index] = worker
        servers.settle(store, at: node)
    }

    private func write(_ tombstone: WriteRequest, to store: Store) -> StoreError? {
        let response: Servers.Response? = waitForStore { store.writer.write(tombstone, done: $0) }
        store.writer.waitUntilIdle()
        if case .failure(let error)? = response { return error }
        log.mark(.expired)
        return nil
    }
}
