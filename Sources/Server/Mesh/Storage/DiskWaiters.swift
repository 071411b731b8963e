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

    package struct RequestHandle: Hashable, Sendable {
        fileprivate let number: UInt64
        /// The kind whose `attemptLimit` the request uses; nil unless it began during a stall.
        fileprivate let attempt: Kind?
    }

    private struct Waiter {
        let kind: Kind
        var deadline: Duration?
        let cancel: @Sendable (MeshError) -> Void
    }

    private struct State {
        var stall: MeshError?
        var lastNumber: UInt64 = 0
        /// Bounded by the connections, which have one request each.
        var waiters: [RequestHandle: Waiter] = [:]
        var attempts: [Kind: Int] = [:]
    }

    private let state = Mutex(State())
    private let clock: any NodeClock

    init(clock: any NodeClock) { self.clock = clock }

    /// Registers a request. Call `leave` when its work has ended, even if it was cancelled.
    ///
    /// - Parameter cancel: answers the request with an error. It is called at most once.
    /// - Returns: nil if the request was cancelled at once.
    package func enter(_ kind: Kind, cancel: @escaping @Sendable (MeshError) -> Void)
        -> RequestHandle?
    {
        let entry: Result<RequestHandle, MeshError> = state.withLock { state in
            var waiter = Waiter(kind: kind, deadline: nil, cancel: cancel)
            if let stall = state.stall {
                guard state.attempts[kind, default: 0] < kind.attemptLimit else {
                    return .failure(stall)
                }
                state.attempts[kind, default: 0] += 1
                waiter.deadline = clock.uptime + kind.timeout
            }
            state.lastNumber += 1
            let handle = RequestHandle(
                number: state.lastNumber, attempt: state.stall == nil ? nil : kind)
            state.waiters[handle] = waiter
            return .success(handle)
        }
        switch entry {
        case .success(let handle): return handle
        case .failure(let error):
            cancel(error)
            return nil
        }
    }

    package func isWaiting(_ handle: RequestHandle) -> Bool {
        state.withLock { $0.waiters[handle] != nil }
    }

    /// - Returns: whether the caller must answer the request, because it was not cancelled.
    @discardableResult
    package func leave(_ handle: RequestHandle) -> Bool {
        state.withLock { state in
            if let kind = handle.attempt { state.attempts[kind, default: 0] -= 1 }
            return state.waiters.removeValue(forKey: handle) != nil
        }
    }

    /// Cancels the requests that are overdue. For data, those are all that began before the stall.
    ///
    /// - Parameter stall: the error for requests; nil while the disk responds.
    func update(stall: MeshError?) {
        let overdue: [Waiter] = state.withLock { state in
            state.stall = stall
            guard stall != nil else { return [] }
            let now: Duration = clock.uptime
            return Array(state.waiters).compactMap { handle, waiter in
                let deadline: Duration =
                    waiter.deadline ?? (waiter.kind == .data ? now : now + waiter.kind.timeout)
                state.waiters[handle]?.deadline = deadline
                return deadline <= now ? state.waiters.removeValue(forKey: handle) : nil
            }
        }
        if let stall { for waiter in overdue { waiter.cancel(stall) } }
    }
}
