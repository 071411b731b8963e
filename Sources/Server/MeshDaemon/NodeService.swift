// SPDX-License-Identifier: Apache-2.0

import Mesh
import MeshHTTP

/// Runs the node and its API together. Both stop when either ends or a shutdown signal arrives.
struct NodeService {
    let node: MeshNode
    let api: APIServer
    let settings: DeclaredSettings
    let readiness: Readiness
    let shutdownSignals: AsyncStream<Void>

    func run() async throws {
        let (api, node, readiness) = (api, node, readiness)
        try await withThrowingTaskGroup(of: Void.self) { tasks in
            tasks.addTask { try await api.run { await readiness.markOpen() } }
            tasks.addTask { try await node.run(host: settings) { _ in await readiness.markOpen() } }
            tasks.addTask { [shutdownSignals] in for await _ in shutdownSignals {} }
            defer { tasks.cancelAll() }
            // Wait for every task, including the node, so that acknowledged writes are on disk.
            do { try await tasks.next() } catch is CancellationError {}
            tasks.cancelAll()
            while !tasks.isEmpty {
                do { try await tasks.next() } catch is CancellationError {}
            }
        }
    }
}

/// Calls `announce` once all expected listeners are open.
actor Readiness {
    private var remaining: Int
    private let announce: @Sendable () -> Void

    init(expected: Int, announce: @escaping @Sendable () -> Void) {
        remaining = expected
        self.announce = announce
    }

    var isComplete: Bool { remaining <= 0 }

    func markOpen() {
        remaining -= 1
        if remaining == 0 { announce() }
    }
}
