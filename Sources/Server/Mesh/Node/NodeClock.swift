// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
package import MeshCore
package import NIOCore

/// The part of a `NodeClock` for code that never waits.
package protocol ReadableClock: Sendable {
    /// The monotonic time, which starts at zero.
    var now: Instant { get }
    /// Milliseconds since 1970. Unlike `StoreReader.nowMs`, this is not corrected by the peers.
    var wallMilliseconds: UInt64 { get }
}

/// The time of one node. Its services read and await no other, so that a test can move it.
package protocol NodeClock: ReadableClock {
    /// Throws only if the task is cancelled.
    func sleep(for delay: Duration, tolerance: Duration?) async throws

    /// Runs `body` once on `loop`, which costs less than waking a task.
    @discardableResult
    func schedule(
        after delay: Duration, on loop: any EventLoop, _ body: @escaping @Sendable () -> Void
    ) -> Scheduled<Void>
}

extension NodeClock {
    package var uptime: Duration { .nanoseconds(now.nanoseconds) }

    package func sleep(for delay: Duration) async throws {
        try await sleep(for: delay, tolerance: nil)
    }
}

/// The host's clocks. Its monotonic time includes the periods in which the host was suspended.
package struct SystemClock: NodeClock {
    private let started: Int64 = SystemClock.nanosecondsSinceBoot

    package init() {}

    package var now: Instant { Instant(nanoseconds: Self.nanosecondsSinceBoot - started) }
    package var wallMilliseconds: UInt64 { UInt64(max(0, Date().timeIntervalSince1970 * 1000)) }

    package func sleep(for delay: Duration, tolerance: Duration?) async throws {
        try await Task.sleep(for: delay, tolerance: tolerance)
    }

    package func schedule(
        after delay: Duration, on loop: any EventLoop, _ body: @escaping @Sendable () -> Void
    ) -> Scheduled<Void> {
        loop.scheduleTask(in: TimeAmount(delay), body)
    }

    /// Requests read the time, so this avoids the 128-bit arithmetic of `ContinuousClock`.
    private static var nanosecondsSinceBoot: Int64 {
        var time = timespec()
        clock_gettime(CLOCK_BOOTTIME, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }
}
