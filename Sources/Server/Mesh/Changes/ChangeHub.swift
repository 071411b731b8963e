// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Wakes the consumers of the change feed.
package final class ChangeHub: Sendable {
    /// The most consumers at one time.
    package static let waitersMax = 4096
    /// The interval at which a consumer is woken even if nothing changes.
    package static let beatSeconds = 15

    private struct State {
        var waiters: [Int: AsyncStream<Void>.Continuation] = [:]
        var next = 0
        var second = 0
        var isClosed = false
    }

    private let state = Mutex(State())

    func notify() {
        for waiter in state.withLock({ Array($0.waiters.values) }) { waiter.yield() }
    }

    /// Wakes a different group of consumers each second, so that their heartbeats are spread out.
    ///
    /// - Parameter second: the node's uptime.
    func beat(at second: Int) {
        let waiters: [AsyncStream<Void>.Continuation] = state.withLock { state in
            guard second > state.second else { return [] }
            let turns = Set(
                (max(state.second + 1, second - Self.beatSeconds + 1)...second)
                    .map { $0 % Self.beatSeconds })
            state.second = second
            return Array(state.waiters.filter { turns.contains($0.key % Self.beatSeconds) }.values)
        }
        for waiter in waiters { waiter.yield() }
    }

    func close() {
        let waiters = state.withLock { state in
            state.isClosed = true
            defer { state.waiters = [:] }
            return Array(state.waiters.values)
        }
        for waiter in waiters { waiter.finish() }
    }

    /// Yields after changes, which are coalesced, and at each heartbeat. Returns nil if there are
    /// too many consumers or the node has stopped.
    func wakes() -> AsyncStream<Void>? {
        let (stream, continuation) = AsyncStream.makeStream(
            of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let number: Int? = state.withLock { state in
            guard !state.isClosed, state.waiters.count < Self.waitersMax else { return nil }
            state.next += 1
            state.waiters[state.next] = continuation
            return state.next
        }
        guard let number else { return nil }
        continuation.onTermination = { _ in self.state.withLock { $0.waiters[number] = nil } }
        return stream
    }
}
