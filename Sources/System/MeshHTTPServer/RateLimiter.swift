// SPDX-License-Identifier: Apache-2.0

package import NIOCore
internal import Synchronization

/// Limits each client's request rate with the generic cell rate algorithm. A client that has been
/// idle may send one second's requests at once.
package final class RateLimiter<Client: Hashable & Sendable>: Sendable {
    private struct State {
        /// When each client's allowance is full again. The key nil is shared by clients that
        /// arrived while the table was full.
        var fullAt: [Client?: NIODeadline] = [:]
        var nextSweep = NIODeadline.uptimeNanoseconds(0)
    }

    package let perSecond: Int
    private let interval: TimeAmount
    private let capacity: Int
    private let state = Mutex(State())

    /// - Parameter capacity: the most clients that are tracked separately.
    package init(perSecond: Int, capacity: Int = 16_384) {
        self.perSecond = perSecond
        self.capacity = capacity
        interval = .nanoseconds(1_000_000_000 / Int64(perSecond))
    }

    /// Counts a request, or returns false. A refused client may send again within a second.
    package func admits(_ client: Client, at now: NIODeadline = .now()) -> Bool {
        state.withLock { state in
            if state.fullAt.count >= capacity, now >= state.nextSweep {
                state.fullAt = state.fullAt.filter { $0.value > now }
                state.nextSweep = now + .seconds(1)
            }
            let key = state.fullAt.count < capacity || state.fullAt[client] != nil ? client : nil
            let fullAt = max(state.fullAt[key] ?? now, now) + interval
            guard fullAt <= now + .seconds(1) else { return false }
            state.fullAt[key] = fullAt
            return true
        }
    }
}
