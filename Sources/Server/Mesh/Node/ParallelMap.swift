// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import FoundationEssentials
internal import Synchronization

/// Divides work such as signature checks among the cores, for `RuntimeScheduler.map`.
struct ParallelMap {
    /// Fewer signatures than this do not repay waking a thread.
    private static let itemsPerThread: Int = 8

    var cores: Int = ProcessInfo.processInfo.activeProcessorCount

    func threads(for itemCount: Int, sparingCore: Bool) -> Int {
        max(1, min(sparingCore ? cores - 1 : cores, itemCount / Self.itemsPerThread))
    }

    func map<Item: Sendable, Value: Sendable>(
        _ items: [Item], sparingCore: Bool, _ transform: @Sendable (Item) -> Value
    ) -> [Value] {
        let count: Int = threads(for: items.count, sparingCore: sparingCore)
        guard count > 1 else { return items.map(transform) }
        let next = Atomic<Int>(0)
        let values = Mutex([Value?](repeating: nil, count: items.count))
        // Threads take one item at a time, because some of them share a core with the writer.
        DispatchQueue.concurrentPerform(iterations: count) { _ in
            while case let index = next.add(1, ordering: .relaxed).oldValue, index < items.count {
                let value: Value = transform(items[index])
                values.withLock { $0[index] = .some(value) }
            }
        }
        let computed: [Value?] = values.withLock { $0 }
        return computed.compactMap { $0 }
    }
}
