// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Whose statement in SQL is answered now, and who waits.
///
/// What people want to know holds up nobody else, and an operator's turn comes before that of all
/// the screens that ask the same again and again.
package final class InsightTurns: Sendable {
    /// Most statements at a time, and most of them for apps.
    private static let countMax = 2
    private static let appsMax = 1
    /// Most that wait. Each statement ends within its time, so all of them have their turn.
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

    /// Waits for a turn, and does something in it.
    ///
    /// - Throws: `InsightsBusy` where too many wait.
    package func take<Answer: Sendable>(
        isOperator: Bool, _ body: () async throws -> Answer
    ) async throws -> Answer {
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

/// Too many statements wait to be answered.
package struct InsightsBusy: Error {}
