// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// The error of work that was cancelled because its lease has expired or has another holder.
public struct LeaseLost: Error, Sendable {}

/// Claims a lease, and renews it while some work runs.
package struct LeaseKeeper: Sendable {
    /// One successful claim or renewal.
    private struct Term: Sendable {
        let fence: UInt64
        let sent: ContinuousClock.Instant
        let end: ContinuousClock.Instant
    }

    private enum Step<Value: Sendable>: Sendable {
        case finished(Value)
        case renewed(Term)
        case termEnded
    }

    private static let interval: Duration = .milliseconds(500)

    private let claim: @Sendable () async throws -> LeaseState
    private let release: @Sendable () async throws -> Void

    package init(
        claim: @escaping @Sendable () async throws -> LeaseState,
        release: @escaping @Sendable () async throws -> Void
    ) {
        self.claim = claim
        self.release = release
    }

    /// Waits for the lease, runs `body`, and releases the lease once `body` has ended.
    ///
    /// - Throws: `LeaseLost` after cancelling `body`, or a server's refusal.
    package func hold<Value: Sendable>(
        _ body: @escaping @Sendable (_ fence: UInt64) async throws -> Value
    ) async throws -> Value {
        let result: Result<Value, any Error>
        do {
            result = .success(try await run(body, from: nextTerm(after: nil)))
        } catch {
            result = .failure(error)
        }
        // A new task is not cancelled with this one. If it fails, the lease expires.
        _ = await Task<Void, any Error> { try await self.release() }.result
        return try result.get()
    }

    private func run<Value: Sendable>(
        _ body: @escaping @Sendable (UInt64) async throws -> Value, from first: Term
    ) async throws -> Value {
        try await withThrowingTaskGroup(of: Step<Value>.self, returning: Value.self) { group in
            defer { group.cancelAll() }
            group.addTask { Step<Value>.finished(try await body(first.fence)) }
            group.addTask { Step<Value>.renewed(first) }
            var end: ContinuousClock.Instant = first.end
            while let step = try await group.next() {
                switch step {
                case .finished(let value): return value
                case .termEnded: if end <= ContinuousClock.now { throw LeaseLost() }
                case .renewed(let term):
                    end = term.end
                    group.addTask { Step<Value>.renewed(try await self.nextTerm(after: term)) }
                    // The timer has its own task, because a renewal can hang.
                    group.addTask {
                        try await Task.sleep(until: term.end, clock: .continuous)
                        return Step<Value>.termEnded
                    }
                }
            }
            throw CancellationError()
        }
    }

    /// Claims the lease until a server grants it, or ends the term `previous`.
    private func nextTerm(after previous: Term?) async throws -> Term {
        var sent: ContinuousClock.Instant = previous?.sent ?? (ContinuousClock.now - Self.interval)
        while true {
            try await Task.sleep(until: sent + Self.interval, clock: .continuous)
            sent = ContinuousClock.now
            let state: LeaseState
            do { state = try await claim() } catch {
                guard RetryAdvice(error) == .later else { throw error }
                continue
            }
            let fence: UInt64? = state.held ? state.fence : nil
            if let previous, fence != previous.fence { throw LeaseLost() }
            let end: ContinuousClock.Instant = sent + Duration.milliseconds(state.ttlMs)
            if let fence, ContinuousClock.now < end {
                return Term(fence: fence, sent: sent, end: end)
            }
        }
    }
}
