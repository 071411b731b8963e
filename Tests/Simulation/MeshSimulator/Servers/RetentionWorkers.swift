// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshStore

/// The background work of each simulated process: what `RetentionWorker` does in a real server.
struct RetentionWorkers {
    private struct Worker {
        let process: Int
        var purger: Purger
        var erasureCount = 0
    }

    private var workers: [Int: Worker] = [:]

    /// Carries out the erasures and the purging that are due at a running server.
    ///
    /// - Parameter notify: Lets consumers read the feed before it forgets erased keys.
    mutating func run(
        at node: SimulatedNode, of servers: Servers, now: Instant, notify: () throws -> Void
    ) throws {
        guard let store = node.store else { return }
        var worker =
            workers[node.index].flatMap { $0.process == node.process ? $0 : nil }
            ?? Worker(process: node.process, purger: Purger(store))
        let erasureCount = store.purging.erasures.values.reduce(0) { $0 + $1.ids.count }
        if erasureCount != worker.erasureCount { try Self.erase(in: store, notify: notify) }
        worker.erasureCount = erasureCount
        if worker.purger.isDue, let evidence = node.engine?.purgeEvidence(now: now) {
            try worker.purger.run(evidence) {}
        }
        workers[node.index] = worker
        servers.settle(store, at: node)
    }

    private static func erase(in store: Store, notify: () throws -> Void) throws {
        let eraser = Eraser(store)
        let pending = try eraser.pending()
        if pending.isEmpty { return }
        // Only a connected consumer hears of an erasure, and a clock jump ends its connection.
        try notify()
        for (scope, erasures) in pending { try eraser.removeRows(of: scope, erasures) {} }
        let end = store.lastPosition
        try notify()
        try store.purges.forgetNotices(through: end)
        for (scope, erasures) in pending { try eraser.confirm(erasures, of: scope) }
    }
}
