// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Limits how many SQL statements run at once, so that reports do not delay other work.
///
/// Operators have priority over apps, such as dashboards that repeat the same statement.
package final class SQLScheduler: Sendable {
    /// The maximum number of running statements, in total and for apps.
    private static let runningMax = 2
    private static let appsMax = 1
    /// The capacity of the queue. It keeps moving, because every statement has a time limit.
    private static let waitingMax = 16

    private struct Waiter {
        let id: Int
        let isOperator: Bool
        let continuation: CheckedContinuation<Void, any Error>
    }

    private struct State {
        var running = 0
        var runningForApps = 0
        var waiting: [Waiter] = []

        func hasCapacity(_ isOperator: Bool) -> Bool {
            running < runningMax && (isOperator || runningForApps < appsMax)
        }

        mutating func begin(_ isOperator: Bool) {
            running += 1
            if !isOperator { runningForApps += 1 }
        }
    }

    private let state = Mutex(State())
    private let lastID: Atomic<Int> = Atomic(0)

    /// Waits for a free slot, and runs `body` in it. A cancelled task gives up its place.
    ///
    /// - Throws: `SQLQueueFull` if too many statements are waiting.
    package func withSlot<Value: Sendable>(
        isOperator: Bool, _ body: () async throws -> Value
    ) async throws -> Value {
        let id: Int = lastID.add(1, ordering: .relaxed).newValue
        try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation {
                (continuation: CheckedContinuation<Void, any Error>) in
                enter(Waiter(id: id, isOperator: isOperator, continuation: continuation))
            }
        } onCancel: {
            withdraw(id)
        }
        defer { end(isOperator) }
        return try await body()
    }

    private func enter(_ waiter: Waiter) {
        let outcome = state.withLock { state -> Result<Void, any Error>? in
            if Task.isCancelled { return .failure(CancellationError()) }
            if state.hasCapacity(waiter.isOperator) {
                state.begin(waiter.isOperator)
                return .success(())
            }
            guard state.waiting.count < Self.waitingMax else { return .failure(SQLQueueFull()) }
            state.waiting.append(waiter)
            return nil
        }
        if let outcome { waiter.continuation.resume(with: outcome) }
    }

    private func withdraw(_ id: Int) {
        let waiter = state.withLock { state -> Waiter? in
            guard let index = state.waiting.firstIndex(where: { $0.id == id }) else { return nil }
            return state.waiting.remove(at: index)
        }
        waiter?.continuation.resume(throwing: CancellationError())
    }

    private func end(_ isOperator: Bool) {
        let next = state.withLock { state -> Waiter? in
            state.running -= 1
            if !isOperator { state.runningForApps -= 1 }
            let index =
                state.waiting.firstIndex { $0.isOperator && state.hasCapacity(true) }
                ?? state.waiting.firstIndex { state.hasCapacity($0.isOperator) }
            guard let index else { return nil }
            let next = state.waiting.remove(at: index)
            state.begin(next.isOperator)
            return next
        }
        next?.continuation.resume()
    }
}

package struct SQLQueueFull: Error {}
