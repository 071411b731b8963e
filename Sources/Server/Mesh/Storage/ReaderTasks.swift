// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import MeshStore

extension ReaderPool {
    /// Runs service calls for an embedding program on these threads, which may block.
    func perform<Value: Sendable>(
        _ calls: @escaping @Sendable () async throws -> Value
    ) async throws(MeshError) -> Value {
        let task = Task(executorPreference: self) { try await calls() }
        do { return try await task.value } catch { throw MeshError(error) }
    }
}

extension DispatchQueue {
    /// Runs `work` on this queue, and suspends until it has ended.
    func perform<Value: Sendable, Failure>(
        _ work: @escaping @Sendable () throws(Failure) -> Value
    ) async throws(Failure) -> Value {
        try await withCheckedContinuation { continuation in
            self.async { continuation.resume(returning: Result(catching: work)) }
        }.get()
    }
}
