// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshRules
internal import MeshStore
internal import Synchronization

/// Wakes the consumers of the change feed that a transaction concerns.
package final class ChangeHub: Sendable {
    /// The interval at which a consumer is woken even if nothing changes.
    package static let heartbeatSeconds = 15
    /// A feed that has been silent for this long sends a heartbeat when it is woken.
    package static let heartbeat: Duration = .seconds(heartbeatSeconds - 1)

    private struct Waiter {
        let continuation: AsyncStream<Void>.Continuation
        let interest: ChangeInterest
        /// The end of the feed before the first transaction that the consumer has yet to read.
        var unreadAfter: FeedPosition?
    }

    private struct State {
        var waiters: [Int: Waiter] = [:]
        var interests = InterestTable()
        var end: FeedPosition = .beginning
        var lastID = 0
        var second = 0
        var isClosed = false
    }

    private let state = Mutex(State())

    func notify(_ update: FeedUpdate) {
        let woken: [AsyncStream<Void>.Continuation] = state.withLock { state in
            // If this notification does not continue the last one, anything may have changed.
            let concerned: Set<Int>? =
                update.after == state.end ? state.interests.concerned(by: update.touched) : nil
            let start: FeedPosition = min(update.after, state.end)
            state.end = max(state.end, update.through)
            return (concerned ?? Set(state.waiters.keys)).compactMap { id in
                guard let waiter = state.waiters[id] else { return nil }
                state.waiters[id]?.unreadAfter = min(waiter.unreadAfter ?? start, start)
                return waiter.continuation
            }
        }
        for continuation in woken { continuation.yield() }
    }

    fileprivate func wake(_ id: Int) { state.withLock { $0.waiters[id]?.continuation }?.yield() }

    /// Wakes a different group of consumers each second, so that their heartbeats are spread out.
    ///
    /// - Parameter second: the node's uptime.
    func wakeForHeartbeat(at second: Int) {
        let waiters: [AsyncStream<Void>.Continuation] = state.withLock { state in
            guard second > state.second else { return [] }
            let slots = Set(
                (max(state.second + 1, second - Self.heartbeatSeconds + 1)...second)
                    .map { $0 % Self.heartbeatSeconds })
            state.second = second
            return state.waiters.filter { slots.contains($0.key % Self.heartbeatSeconds) }
                .map(\.value.continuation)
        }
        for waiter in waiters { waiter.yield() }
    }

    func close() {
        let waiters = state.withLock { state in
            state.isClosed = true
            defer { state.waiters = [:] }
            return state.waiters.values.map(\.continuation)
        }
        for waiter in waiters { waiter.finish() }
    }

    /// Call this before the consumer's first read.
    func subscribe(to interest: ChangeInterest) throws(MeshError) -> ChangeSubscription {
        let (stream, continuation) = AsyncStream.makeStream(
            of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let id: Int? = state.withLock { state in
            guard !state.isClosed else { return nil }
            state.lastID += 1
            state.waiters[state.lastID] = Waiter(continuation: continuation, interest: interest)
            state.interests.insert(state.lastID, interest)
            return state.lastID
        }
        guard let id else {
            throw MeshError(.tooManyFeeds, "the node is stopping; try again")
        }
        continuation.onTermination = { _ in
            self.state.withLock { state in
                guard let waiter = state.waiters.removeValue(forKey: id) else { return }
                state.interests.remove(id, waiter.interest)
            }
        }
        return ChangeSubscription(wakeups: stream, id: id, hub: self)
    }

    fileprivate func takeUnreadStart(of id: Int) -> FeedPosition {
        state.withLock { state in
            guard let waiter = state.waiters[id] else { return .beginning }
            state.waiters[id]?.unreadAfter = nil
            return waiter.unreadAfter ?? state.end
        }
    }
}

/// One consumer's registration with the hub, which lasts until it releases `wakeups`.
package struct ChangeSubscription: Sendable {
    /// Yields after changes, which are coalesced, and at each heartbeat, until the node stops.
    package let wakeups: AsyncStream<Void>
    let id: Int
    fileprivate let hub: ChangeHub

    func wake() { hub.wake(id) }

    /// Returns the position up to which nothing new concerns the consumer.
    ///
    /// The consumer must have read to the end of the feed since it subscribed or last called this.
    func takeUnreadStart() -> FeedPosition { hub.takeUnreadStart(of: id) }
}
