// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Tracks the requests on the reader threads, so that a stalled disk leaves none unanswered.
///
/// A thread that waits for the disk cannot be interrupted. Its request is cancelled instead, which
/// means that it is answered with an error while the thread waits on. During a stall, a few
/// requests at a time are still tried, because the page cache may have all that they need.
package final class DiskWaiters: Sendable {
    /// Each kind has its own limit, so blocked queries cannot keep an operator from the status.
    package enum Kind: Sendable {
        case data, diagnostics

        fileprivate var attemptLimit: Int { self == .data ? 8 : 16 }
        fileprivate var timeout: Duration { self == .data ? .seconds(2) : .seconds(4) }
    }

    package struct Ticket: Hashable, Sendable {
        fileprivate let number: UInt64
        /// The kind whose `attemptLimit` the request uses; nil unless it began during a stall.
        fileprivate let attempt: Kind?
    }

    private struct Waiter {
        let kind: Kind
        var deadline: ContinuousClock.Instant?
        let cancel: @Sendable (MeshError) -> Void
    }

    private struct State {
        var stall: MeshError?
        var lastNumber: UInt64 = 0
        /// Bounded by the connections, which have one request each.
        var waiters: [Ticket: Waiter] = [:]
        var attempts: [Kind: Int] = [:]
    }

    private let state = Mutex(State())

    /// Registers a request. Call `leave` when its work has ended, even if it was cancelled.
    ///
    /// - Parameter cancel: answers the request with an error. It is called at most once.
    /// - Returns: nil if the request was cancelled at once.
    package func enter(_ kind: Kind, cancel: @escaping @Sendable (MeshError) -> Void) -> Ticket? {
        let entry: Result<Ticket, MeshError> = state.withLock { state in
            var waiter = Waiter(kind: kind, deadline: nil, cancel: cancel)
            if let stall = state.stall {
                guard state.attempts[kind, default: 0] < kind.attemptLimit else {
                    return .failure(stall)
                }
                state.attempts[kind, default: 0] += 1
                waiter.deadline = .now + kind.timeout
            }
            state.lastNumber += 1
            let ticket = Ticket(number: state.lastNumber, attempt: state.stall == nil ? nil : kind)
            state.waiters[ticket] = waiter
            return .success(ticket)
        }
        switch entry {
        case .success(let ticket): return ticket
        case .failure(let error):
            cancel(error)
            return nil
        }
    }

    package func isWaiting(_ ticket: Ticket) -> Bool {
        state.withLock { $0.waiters[ticket] != nil }
    }

    /// - Returns: whether the caller must answer the request, because it was not cancelled.
    @discardableResult
    package func leave(_ ticket: Ticket) -> Bool {
        state.withLock { state in
            if let kind = ticket.attempt { state.attempts[kind, default: 0] -= 1 }
            return state.waiters.removeValue(forKey: ticket) != nil
        }
    }

    /// Cancels the requests that are overdue. For data, those are all that began before the stall.
    ///
    /// - Parameter stall: the error for requests; nil while the disk responds.
    func update(stall: MeshError?) {
        let overdue: [Waiter] = state.withLock { state in
            state.stall = stall
            guard stall != nil else { return [] }
            let now: ContinuousClock.Instant = .now
            return Array(state.waiters).compactMap { ticket, waiter in
                let deadline: ContinuousClock.Instant =
                    waiter.deadline ?? (waiter.kind == .data ? now : now + waiter.kind.timeout)
                state.waiters[ticket]?.deadline = deadline
                return deadline <= now ? state.waiters.removeValue(forKey: ticket) : nil
            }
        }
        if let stall { for waiter in overdue { waiter.cancel(stall) } }
    }
}
