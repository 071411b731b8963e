// SPDX-License-Identifier: Apache-2.0

internal import MeshStore
internal import Synchronization

/// The latest result of a query to a queue that a stalled disk may block.
final class LastKnown<Value: Sendable>: Sendable {
    private struct State {
        var value: Value?
        var pendingQueries: Int = 0
    }

    private let state = Mutex(State())

    /// Returns the result of `query`, or the previous one if it is late during a disk fault.
    func value(
        watching store: Store, _ query: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        let isSuspended: Bool = store.suspension != nil
        let fallback: Value? = state.withLock { state in
            if isSuspended, state.pendingQueries > 0, let value = state.value { return value }
            state.pendingQueries += 1
            return nil
        }
        if let fallback { return fallback }
        let (results, result) = AsyncThrowingStream.makeStream(of: Value.self)
        // The task is unstructured, because a child task could not be abandoned.
        Task {
            defer { self.state.withLock { $0.pendingQueries -= 1 } }
            do {
                let value: Value = try await query()
                self.state.withLock { $0.value = value }
                result.yield(value)
            } catch { result.finish(throwing: error) }
        }
        let timer = Task<Void, any Error> {
            while true {
                try await Task.sleep(for: .milliseconds(250))
                if store.suspension != nil, let value = self.state.withLock({ $0.value }) {
                    result.yield(value)
                    return
                }
            }
        }
        defer { timer.cancel() }
        for try await value in results { return value }
        throw CancellationError()
    }
}
