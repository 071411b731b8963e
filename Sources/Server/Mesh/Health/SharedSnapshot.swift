// SPDX-License-Identifier: Apache-2.0

internal import MeshStore
internal import Synchronization

/// Computes one `HealthSnapshot` on first use, and shares it between all callers.
final class SharedSnapshot: Sendable {
    private let sources: HealthSources
    private let task = Mutex<Task<HealthSnapshot, any Error>?>(nil)

    init(_ sources: HealthSources) { self.sources = sources }

    var value: HealthSnapshot {
        get async throws {
            let running = task.withLock { [sources] task in
                let running =
                    task
                    ?? Task(executorPreference: sources.fleet.store.readers) {
                        try await HealthSnapshot(sources)
                    }
                task = running
                return running
            }
            return try await running.value
        }
    }
}
