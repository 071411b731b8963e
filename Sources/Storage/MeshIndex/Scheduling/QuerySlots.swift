// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// A query has waited too long for earlier ones.
package struct QueryQueueTimeout: Error {}

/// Shares the index's reading connections so that no query waits for a much longer one.
///
/// The slots form tiers by CPU time, and every query starts in the first. One that uses up its
/// tier's budget moves to a free slot of a later tier and keeps running. If none is free, it stops,
/// waits for the next tier and starts again.
struct QuerySlots: Sendable {
    /// A query reports the CPU time that it has used, and must throw if this returns false.
    typealias Allowance = @Sendable (Duration) -> Bool

    /// The single last slot keeps reports on one core.
    private static let tiers: [(slots: Int, budget: Duration?)] = [
        (3, .milliseconds(20)), (1, .milliseconds(200)), (1, nil),
    ]
    /// Together with SQL statements, this stays below the number of the store's reader threads.
    static let count: Int = tiers.reduce(0) { $0 + $1.slots }
    /// Without this limit, clients that time out and retry would build an endless queue.
    private static let waitMax: Duration = .seconds(30)

    private let slots: [AsyncSemaphore] = tiers.map { AsyncSemaphore(permits: $0.slots) }
    private let now: @Sendable () -> ContinuousClock.Instant

    init(now: @escaping @Sendable () -> ContinuousClock.Instant = { ContinuousClock.now }) {
        self.now = now
    }

    func run<Value>(_ query: (@escaping Allowance) async throws -> Value) async throws -> Value {
        let deadline: ContinuousClock.Instant = now() + Self.waitMax
        var tier: Int = 0
        while true {
            await slots[tier].acquire()
            let held: Mutex<(tier: Int, isStopped: Bool)> = Mutex((tier, false))
            defer { slots[held.withLock { $0.tier }].release() }
            guard now() < deadline else { throw QueryQueueTimeout() }
            do {
                return try await query { used in
                    held.withLock { held in
                        let mayContinue: Bool = promote(&held.tier, ifOverBudget: used)
                        held.isStopped = !mayContinue
                        return mayContinue
                    }
                }
            } catch {
                guard held.withLock({ $0.isStopped }) else { throw error }
                tier = held.withLock { $0.tier + 1 }
            }
        }
    }

    /// Returns false if the query needs a later tier, and none has a free slot.
    private func promote(_ tier: inout Int, ifOverBudget used: Duration) -> Bool {
        guard let budget: Duration = Self.tiers[tier].budget, used > budget else { return true }
        guard let next: Int = slots[(tier + 1)...].firstIndex(where: { $0.tryAcquire() }) else {
            return false
        }
        slots[tier].release()
        tier = next
        return true
    }
}
