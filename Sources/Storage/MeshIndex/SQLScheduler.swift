// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Limits how many SQL statements run at once, so that reports do not delay other work.
///
/// Operators have priority over apps, such as dashboards that repeat the same statement.
package final class InsightTurns: Sendable {
    /// The maximum number of running statements, in total and for apps.
    private static let countMax = 2
    private static let appsMax = 1
    /// The capacity of the queue. It keeps moving, because every statement has a time limit.
    private static let waitingMax = 16

    private struct Waiter {
        let isOperator: Bool
        let turn: CheckedContinuation<Void, any Error>
    }

    private struct State {
        var count = 0
        var ofApps = 0
        var waiting: [Waiter] = []

        func hasRoom(_ isOperator: Bool) -> Bool {
            count < countMax && (isOperator || ofApps < appsMax)
        }

        mutating func begin(_ isOperator: Bool) {
            count += 1
            if !isOperator { ofApps += 1 }
        }
    }

    private let state = Mutex(State())

    /// Waits for a free slot, and runs `body` in it.
    ///
    /// - Throws: `SQLQueueFull` if too many statements are waiting.
    package func take<Value: Sendable>(
        isOperator: Bool, _ body: () async throws -> Value
    ) async throws -> Value {
        try await withCheckedThrowingContinuation { turn in
            let isNow = state.withLock { state -> Bool? in
                if state.hasRoom(isOperator) {
                    state.begin(isOperator)
                    return true
                }
                guard state.waiting.count < Self.waitingMax else { return nil }
                state.waiting.append(Waiter(isOperator: isOperator, turn: turn))
                return false
            }
            if isNow == true { turn.resume() }
            if isNow == nil { turn.resume(throwing: InsightsBusy()) }
        }
        defer { end(isOperator) }
        return try await body()
    }

    private func end(_ isOperator: Bool) {
        let next = state.withLock { state -> Waiter? in
            state.count -= 1
            if !isOperator { state.ofApps -= 1 }
            let place =
                state.waiting.firstIndex { $0.isOperator && state.hasRoom(true) }
                ?? state.waiting.firstIndex { state.hasRoom($0.isOperator) }
            guard let place else { return nil }
            let next = state.waiting.remove(at: place)
            state.begin(next.isOperator)
            return next
        }
        next?.turn.resume()
    }
}

package struct InsightsBusy: Error {}
