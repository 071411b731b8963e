// SPDX-License-Identifier: Apache-2.0

/// Detects jumps of the wall clock, which may mean that the machine was restored from a snapshot.
///
/// A virtual machine that is restored with its memory does not restart the process, which would
/// therefore reuse sequence numbers. But its clock jumps from the snapshot's time to the present.
/// After a jump the node begins a new writer generation with new logs, as it does on a restored
/// disk. A pause or a clock adjustment is a false alarm, which only costs an extra log.
package struct ClockJumpDetector: Sendable {
    /// A larger difference between two ticks, in either direction, counts as a jump.
    package static let millisecondsMax: UInt64 = 2000

    private enum Phase {
        case steady
        /// The next transaction has to end the generation.
        case jumped
        /// A transaction is ending the generation. If it fails, the next one has to.
        case ending
    }

    private var phase = Phase.steady
    private var lastTick: UInt64?
    private var restoreCount: UInt64?

    package init() {}

    /// Whether the clock has jumped during the current generation.
    package var hasClockJumped: Bool { phase != .steady }

    /// Returns whether `wall`, in milliseconds since 1970, has jumped since the last tick.
    package mutating func tick(at wall: UInt64) -> Bool {
        defer { lastTick = wall }
        guard let lastTick, max(wall, lastTick) - min(wall, lastTick) > Self.millisecondsMax else {
            return false
        }
        phase = .jumped
        return true
    }

    /// Takes the hypervisor's count of restores, which also reveals those that rewind the clock.
    ///
    /// - Returns: Whether it has changed, which counts as a jump.
    package mutating func observe(restoreCount next: UInt64?) -> Bool {
        defer { restoreCount = next ?? restoreCount }
        guard let next, let restoreCount, next != restoreCount else { return false }
        phase = .jumped
        return true
    }

    /// Returns whether the transaction has to end the generation. It checks the clock itself,
    /// because it may run before the first tick after a jump.
    package mutating func beginTransaction(at wall: UInt64) -> Bool {
        if lastTick != nil { _ = tick(at: wall) }
        if hasClockJumped { phase = .ending }
        return hasClockJumped
    }

    /// Call this when a transaction has begun a new generation. A jump during it stays pending.
    ///
    /// - Returns: Whether the last generation ended because of a jump.
    package mutating func acknowledgeJump() -> Bool {
        guard phase == .ending else { return false }
        phase = .steady
        return true
    }
}
