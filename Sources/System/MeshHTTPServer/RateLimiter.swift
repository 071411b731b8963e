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
    private let capacity: Int
    private let state = Mutex(State())

    /// - Parameter capacity: the most clients that are tracked separately.
    package init(perSecond: Int, capacity: Int = 16_384) {
        self.perSecond = perSecond
        self.capacity = capacity
    }

    /// Counts a request, or returns false. A refused client may send again within a second.
    ///
    /// - Parameter rate: the client's own rate, if it has one.
    package func admits(_ client: Client, perSecond rate: Int? = nil, at now: NIODeadline = .now())
        -> Bool
    {
        let interval: TimeAmount = .nanoseconds(Int64(1_000_000_000 / (rate ?? perSecond)))
        return add(interval, to: client, upTo: .seconds(1), at: now) <= .seconds(1)
    }

    /// Counts work that cannot be refused, as `cost` requests.
    ///
    /// - Returns: the time until the client's allowance is full again.
    package func charge(_ client: Client, cost: Int, at now: NIODeadline) -> TimeAmount {
        let interval: TimeAmount = .nanoseconds(Int64(cost * (1_000_000_000 / perSecond)))
        return add(interval, to: client, upTo: nil, at: now)
    }

    /// Returns the client's debt including `interval`, and stores it unless it exceeds `limit`.
    private func add(
        _ interval: TimeAmount, to client: Client, upTo limit: TimeAmount?, at now: NIODeadline
    ) -> TimeAmount {
        state.withLock { state in
            if state.fullAt.count >= capacity, now >= state.nextSweep {
                state.fullAt = state.fullAt.filter { $0.value > now }
                state.nextSweep = now + .seconds(1)
            }
            let key = state.fullAt.count < capacity || state.fullAt[client] != nil ? client : nil
            let fullAt: NIODeadline = max(state.fullAt[key] ?? now, now) + interval
            let debt: TimeAmount = fullAt - now
            if debt <= limit ?? debt { state.fullAt[key] = fullAt }
            return debt
        }
    }
}
