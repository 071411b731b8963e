// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import Synchronization

/// Virtual time, in a form that the runtime's `Sendable` parts can read. `Scheduler` advances it.
final class MonotonicClock: Sendable {
    private let nanoseconds = Atomic<Int64>(0)

    var now: Instant { Instant(nanoseconds: nanoseconds.load(ordering: .relaxed)) }

    func advance(to time: Instant) { nanoseconds.store(time.nanoseconds, ordering: .relaxed) }
}
