// SPDX-License-Identifier: Apache-2.0

internal import MeshStore
internal import Synchronization

/// Computes one `HealthSnapshot` on first use, and shares it between all callers.
final class SharedSurvey: Sendable {
    private let surveyor: HealthSurveyor
    private let task = Mutex<Task<HealthSurvey, any Error>?>(nil)

    init(_ surveyor: HealthSurveyor) { self.surveyor = surveyor }

    var value: HealthSurvey {
        get async throws {
            let running = task.withLock { [surveyor] task in
                let running =
                    task
                    ?? Task(executorPreference: surveyor.fleet.store.readers) {
                        try await HealthSurvey(surveyor)
                    }
                task = running
                return running
            }
            return try await running.value
        }
    }
}
