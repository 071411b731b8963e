// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Takes one survey on first use, however many callers ask at once.
final class SharedSurvey: Sendable {
    private let node: MeshNode
    private let task = Mutex<Task<HealthSurvey, any Error>?>(nil)

    init(of node: MeshNode) { self.node = node }

    var value: HealthSurvey {
        get async throws {
            let running = task.withLock { [node] task in
                let running =
                    task ?? Task(executorPreference: node.readers) { try await HealthSurvey(node) }
                task = running
                return running
            }
            return try await running.value
        }
    }
}
