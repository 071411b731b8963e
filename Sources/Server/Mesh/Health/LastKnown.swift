// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// A value whose source may hang, such as one that is read from a disk.
///
/// Callers share one read at a time, and get the result of a read that began after their call.
/// A caller that gives up gets the last value instead.
final class LastKnown<Value: Sendable>: Sendable {
    /// Reads the value, given the last one.
    typealias Read = @Sendable (Value) async throws -> Value

    private struct State {
        var value: Value
        var isReading = false
        var calls: UInt64 = 0
        var waiters: [UInt64: AsyncStream<Result<Value, any Error>>.Continuation] = [:]
    }

    private let state: Mutex<State>

    init(_ initial: Value) { state = Mutex(State(value: initial)) }

    var last: Value { state.withLock { $0.value } }

    /// - Parameter giveUp: returns when the caller should stop waiting.
    func value(
        read: @escaping Read, giveUp: @escaping @Sendable () async throws -> Void
    ) async throws -> Value {
        try await result(read: read, giveUp: giveUp).get()
    }

    /// Like `value`, but returns a failure instead of throwing it. A failure leaves `last` as is.
    @discardableResult
    func result(
        read: @escaping Read, giveUp: @escaping @Sendable () async throws -> Void
    ) async -> Result<Value, any Error> {
        let (results, waiter) = AsyncStream.makeStream(of: Result<Value, any Error>.self)
        let (call, wasReading) = state.withLock { state in
            state.calls += 1
            state.waiters[state.calls] = waiter
            defer { state.isReading = true }
            return (state.calls, state.isReading)
        }
        if !wasReading { Task { await self.serve(read) } }
        let timer = Task {
            try await giveUp()
            waiter.yield(.success(self.last))
        }
        defer {
            timer.cancel()
            state.withLock { $0.waiters[call] = nil }
        }
        for await result in results { return result }
        return .failure(CancellationError())
    }

    private func serve(_ read: Read) async {
        while let (newest, last) = nextRead() {
            let result: Result<Value, any Error>
            do { result = .success(try await read(last)) } catch { result = .failure(error) }
            state.withLock { state in
                if case .success(let value) = result { state.value = value }
                for call in state.waiters.keys.filter({ $0 <= newest }) {
                    state.waiters.removeValue(forKey: call)?.yield(result)
                }
            }
        }
    }

    private func nextRead() -> (newest: UInt64, last: Value)? {
        state.withLock { state in
            state.isReading = !state.waiters.isEmpty
            return state.isReading ? (state.calls, state.value) : nil
        }
    }
}
