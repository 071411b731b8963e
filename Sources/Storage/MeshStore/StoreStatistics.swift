// SPDX-License-Identifier: Apache-2.0

package import MeshRules
package import Synchronization

/// What the store counts, for metrics.
package final class StoreStatistics: Sendable {
    package let transactions = Atomic<Int>(0)
    package let refusedJobs = Atomic<Int>(0)
    package let isDiskFull = Atomic<Bool>(false)
    /// Whether the last probe found no space. A write into the preallocated log may still succeed.
    package let isOutOfSpace = Atomic<Bool>(false)
    /// How often corrupt rows were found.
    package let corruptionEvents = Atomic<Int>(0)
    private let lastCorruption = Mutex<ContinuousClock.Instant?>(nil)
    private let totals = Mutex(RuleCounts())

    /// The totals of all transactions since the start.
    package var counts: RuleCounts { totals.withLock { $0 } }

    /// Nil if no corruption was found since the start.
    package var timeSinceCorruption: Duration? {
        lastCorruption.withLock { $0.map { ContinuousClock.now - $0 } }
    }

    func countCorruption() {
        corruptionEvents.add(1, ordering: .relaxed)
        lastCorruption.withLock { $0 = .now }
    }

    func addTransaction(_ counts: RuleCounts) {
        transactions.add(1, ordering: .relaxed)
        totals.withLock { $0.add(counts) }
    }
}
