// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// One server's countdown of a key's time to live. It starts when the server sees the value, so the
/// writer's clock plays no part.
///
/// The timer is due at the earlier of two deadlines, both in milliseconds. `uptimeDeadline` counts
/// uptime summed over restarts, so clock changes have no effect. `wallDeadline` includes downtime,
/// but applies only while the centre and a second server confirm the clock.
package struct ExpiryTimer: Equatable, Sendable {
    /// A confirmed clock may be two minutes slow at one reading and two minutes fast at the next.
    private static let clockMargin: UInt64 = 300_000
    private static let retryDelays: ClosedRange<UInt64> = 1000...600_000

    package let scope: Scope
    /// Identifies a record of the key. The key itself is not stored, because erasing a key does not
    /// touch timers, and must leave no copy of it.
    package private(set) var dot: Dot
    /// The `KeyLifetime.id` for which the timer was started.
    private let lifetimeID: [UInt8]
    private var uptimeDeadline: UInt64
    /// The uptime at which to check the key: first the deadline, then the time of each retry.
    package private(set) var nextCheck: UInt64
    /// Zero means not set yet, because the clock has not been confirmed since the timer started.
    /// Nil means no longer needed, because the timer is due.
    package private(set) var wallDeadline: UInt64?

    /// Continues `earlier` unless the key was renewed.
    package init(
        _ key: KeyLifetime, in scope: Scope, continuing earlier: ExpiryTimer?, at time: ExpiryTime
    ) {
        let id: [UInt8] = key.id
        (self.scope, dot, lifetimeID) = (scope, key.dot, id)
        if let earlier, earlier.lifetimeID == id {
            (uptimeDeadline, nextCheck, wallDeadline) = (
                earlier.uptimeDeadline, earlier.nextCheck, earlier.wallDeadline
            )
        } else {
            let end: UInt64 = time.totalUptime + key.milliseconds
            (uptimeDeadline, nextCheck, wallDeadline) = (end, end, 0)
        }
        advance(to: time)
    }

    /// Sets the wall-clock deadline once the clock is confirmed, and fires the timer if it passed.
    private mutating func advance(to time: ExpiryTime) {
        if uptimeDeadline <= time.totalUptime { wallDeadline = nil }
        guard let now = time.wallClock, let end = wallDeadline else { return }
        if end == 0 {
            wallDeadline = now + (uptimeDeadline - time.totalUptime) + Self.clockMargin
        } else if end <= now {
            (uptimeDeadline, nextCheck, wallDeadline) = (time.totalUptime, time.totalUptime, nil)
        }
    }

    /// How long the timer has been due; nil before that.
    package func overdue(at time: ExpiryTime) -> Duration? {
        uptimeDeadline <= time.totalUptime ? .milliseconds(time.totalUptime - uptimeDeadline) : nil
    }

    /// Schedules the next check of an overdue key, with exponential back-off. The centre cannot
    /// expire the keys of an offline site, and would otherwise check them constantly.
    package mutating func postpone(at time: ExpiryTime) {
        let delay: UInt64 = (time.totalUptime - min(uptimeDeadline, time.totalUptime)) / 2
        nextCheck =
            time.totalUptime
            + min(max(delay, Self.retryDelays.lowerBound), Self.retryDelays.upperBound)
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.scope(scope)
        writer.author(dot.author)
        writer.u64(dot.sequence)
        writer.short(lifetimeID)
        writer.varint(uptimeDeadline)
        writer.varint(nextCheck)
        if let wallDeadline { writer.varint(wallDeadline) }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        scope = try reader.scope()
        dot = Dot(author: try reader.author(), sequence: try reader.sequence())
        lifetimeID = try reader.short()
        uptimeDeadline = try reader.varint()
        nextCheck = try reader.varint()
        wallDeadline = reader.left > 0 ? try reader.varint() : nil
        try reader.finish()
    }
}
