// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Shows the cancellation of a task to work that it has handed to another thread.
final class CancellationFlag: Sendable {
    private let flag: Atomic<Bool> = Atomic(false)

    var hasHappened: Bool { flag.load(ordering: .relaxed) }

    static func observing<Value: Sendable>(_ body: (CancellationFlag) async throws -> Value)
        async throws -> Value
    {
        let cancellation = CancellationFlag()
        return try await withTaskCancellationHandler {
            try await body(cancellation)
        } onCancel: {
            cancellation.flag.store(true, ordering: .relaxed)
        }
    }
}
