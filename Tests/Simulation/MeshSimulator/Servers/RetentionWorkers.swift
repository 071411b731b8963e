// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshRuntime
internal import MeshStore

/// Hosts the erasure job and the purger of each simulated process.
struct RetentionWorkers {
    private struct Worker {
        let process: Int
        var erasures: ErasureJob
        var purger: Purger
    }

    private var workers: [Int: Worker] = [:]

    /// Carries out the erasures and the purging that are due at a running server.
    ///
    /// - Parameter notify: Lets consumers read the feed before it forgets erased keys.
    mutating func run(
        at node: SimulatedNode, of servers: Servers, now: Instant, notify: () throws -> Void
    ) throws {
        guard let store = node.store else { return }
        var worker: Worker =
            workers[node.index].flatMap { $0.process == node.process ? $0 : nil }
            ?? Worker(
                process: node.process, erasures: ErasureJob(writer: store.writer),
                purger: Purger(store.writer))
        if worker.erasures.begin(outcome: .scrubbed) {
            while let step = try worker.erasures.nextStep(pause: {}) {
                switch step {
                case .awaitConsumers: try notify()
                // A simulated server has no query index, and the oracle reads only its rows.
                case .updateIndex, .scrubFiles, .announce: break
                }
            }
        }
        if worker.purger.isDue, let evidence = node.engine?.purgeConditions(now: now) {
            try worker.purger.run(evidence) {}
        }
        workers[node.index] = worker
        servers.settle(store, at: node)
    }
}
