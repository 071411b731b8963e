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

    /// Waits for a free slot, and runs `body` in it.
    ///
    /// - Throws: `SQLQueueFull` if too many statements are waiting.
    package func withSlot<Value: Sendable>(
        isOperator: Bool, _ body: () async throws -> Value
    ) async throws -> Value {
        try await withCheckedThrowingContinuation { continuation in
            let isAdmitted = state.withLock { state -> Bool? in
                if state.hasCapacity(isOperator) {
                    state.begin(isOperator)
                    return true
                }
                guard state.waiting.count < Self.waitingMax else { return nil }
                state.waiting.append(Waiter(isOperator: isOperator, continuation: continuation))
                return false
            }
            if isAdmitted == true { continuation.resume() }
            if isAdmitted == nil { continuation.resume(throwing: SQLQueueFull()) }
        }
        defer { end(isOperator) }
        return try await body()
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
