// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Synchronization

/// Serialises all changes to the index database. Bulk work runs on it in *slices*: transactions of
/// a few small steps, which end early when another job arrives.
final class IndexQueue: Sendable {
    static let recordsPerStep: Int = 64
    private static let stepsPerSlice: Int = 8

    private let queue: DispatchQueue = DispatchQueue(label: "mesh.index")
    private let waiting: Atomic<Int> = Atomic(0)

    /// Repeats `step` until it returns false or the slice is over. Only a job may call this.
    func slice(_ step: () throws -> Bool) rethrows {
        for _ in 0..<Self.stepsPerSlice {
            guard try step(), waiting.load(ordering: .relaxed) == 0 else { return }
        }
    }

    func submit(_ job: @escaping @Sendable () -> Void) {
        waiting.add(1, ordering: .relaxed)
        queue.async {
            self.waiting.subtract(1, ordering: .relaxed)
            job()
        }
    }

    func run<Value: Sendable>(_ job: @escaping @Sendable () throws -> Value) async throws -> Value {
        try await withCheckedThrowingContinuation { continuation in
            submit { continuation.resume(with: Result { try job() }) }
        }
    }

    /// This holds the caller's thread, so it suits housekeeping but not requests.
    func sync<Value>(_ job: () throws -> Value) rethrows -> Value {
        waiting.add(1, ordering: .relaxed)
        return try queue.sync {
            waiting.subtract(1, ordering: .relaxed)
            return try job()
        }
    }
}
