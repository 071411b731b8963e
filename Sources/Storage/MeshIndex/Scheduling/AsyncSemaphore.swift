// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// A counting semaphore whose waiters hold no thread, and are served in order of arrival.
///
/// A request waits in one place at a time, so the limit on connections bounds the queue.
package final class AsyncSemaphore: Sendable {
    private struct State {
        var permits: Int
        var waiters: ArraySlice<CheckedContinuation<Void, Never>> = []

        mutating func take() -> Bool {
            guard permits > 0 else { return false }
            permits -= 1
            return true
        }
    }

    private let state: Mutex<State>

    package init(permits: Int) { state = Mutex(State(permits: permits)) }

    package func withPermit<Value>(_ body: () async throws -> Value) async rethrows -> Value {
        await acquire()
        defer { release() }
        return try await body()
    }

    func tryAcquire() -> Bool { state.withLock { $0.take() } }

    func acquire() async {
        if tryAcquire() { return }
        await withCheckedContinuation { (waiter: CheckedContinuation<Void, Never>) in
            let isAdmitted: Bool = state.withLock { state in
                if state.take() { return true }
                state.waiters.append(waiter)
                return false
            }
            if isAdmitted { waiter.resume() }
        }
    }

    func release() {
        let next: CheckedContinuation<Void, Never>? = state.withLock { state in
            if state.waiters.isEmpty { state.permits += 1 }
            return state.waiters.popFirst()
        }
        next?.resume()
    }
}
