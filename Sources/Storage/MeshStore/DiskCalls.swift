// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Counts a database's calls to its files, as evidence that the disk makes progress.
package final class DiskCalls: Sendable {
    private let reads = Atomic<Int>(0)
    private let writes = Atomic<Int>(0)
    private let completed = Atomic<Int>(0)

    package init() {}

    /// Whether a read has yet to return.
    package var isReading: Bool { reads.load(ordering: .relaxed) > 0 }
    /// Whether a write or a sync has yet to return.
    package var isWriting: Bool { writes.load(ordering: .relaxed) > 0 }
    /// How many writes and syncs have returned.
    package var completedWrites: Int { completed.load(ordering: .relaxed) }

    package func reading<T>(_ call: () -> T) -> T {
        reads.add(1, ordering: .relaxed)
        defer { reads.subtract(1, ordering: .relaxed) }
        return call()
    }

    package func writing<T>(_ call: () -> T) -> T {
        writes.add(1, ordering: .relaxed)
        defer {
            completed.add(1, ordering: .relaxed)
            writes.subtract(1, ordering: .relaxed)
        }
        return call()
    }
}
