// SPDX-License-Identifier: Apache-2.0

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
