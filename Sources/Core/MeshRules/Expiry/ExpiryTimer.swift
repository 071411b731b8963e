// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// One server's countdown of a key's time to live. It starts when the server sees the value, so the
/// writer's clock plays no part.
///
/// The timer is due at the earlier of two deadlines, both in milliseconds. One is in uptime, summed
/// over restarts, which no clock setting can disturb. The other is in wall-clock time, so that
/// downtime counts too. It applies only while the centre and a second server confirm the clock.
package struct ExpiryTimer: Equatable, Sendable {
    /// A confirmed clock may be two minutes slow at one reading and two minutes fast at the next.
    private static let clockMargin: UInt64 = 300_000
    private static let retryDelays: ClosedRange<UInt64> = 1000...600_000

    package let scope: Scope
    /// Identifies a record of the key. The key itself is not stored, because erasing a key does not
    /// touch timers, and must leave no copy of it.
    package private(set) var dot: Dot
    /// The `KeyLifetime.id` for which the timer was started.
    private let lifetime: [UInt8]
    private var due: UInt64
    /// The uptime at which to check the key: first the deadline, then the time of each retry.
    package private(set) var wake: UInt64
    /// Zero means not set yet, because the clock has not been confirmed since the timer started.
    /// Nil means no longer needed, because the timer is due.
    package private(set) var date: UInt64?

    /// Continues `earlier` unless the key was renewed.
    package init(
        _ key: KeyLifetime, in scope: Scope, continuing earlier: ExpiryTimer?, at time: ExpiryTime
    ) {
        let id: [UInt8] = key.id
        (self.scope, dot, lifetime) = (scope, key.dot, id)
        if let earlier, earlier.lifetime == id {
            (due, wake, date) = (earlier.due, earlier.wake, earlier.date)
        } else {
            let end: UInt64 = time.running + key.milliseconds
            (due, wake, date) = (end, end, 0)
        }
        advance(to: time)
    }

    /// Sets the wall-clock deadline once the clock is confirmed, and fires the timer if it passed.
    private mutating func advance(to time: ExpiryTime) {
        if due <= time.running { date = nil }
        guard let now = time.confirmed, let end = date else { return }
        if end == 0 {
            date = now + (due - time.running) + Self.clockMargin
        } else if end <= now {
            (due, wake, date) = (time.running, time.running, nil)
        }
    }

    /// How long the timer has been due; nil before that.
    package func overdue(at time: ExpiryTime) -> Duration? {
        due <= time.running ? .milliseconds(time.running - due) : nil
    }

    /// Schedules the next check of an overdue key, with exponential back-off. The centre cannot
    /// expire the keys of an offline site, and would otherwise check them constantly.
    package mutating func postpone(at time: ExpiryTime) {
        let delay: UInt64 = (time.running - min(due, time.running)) / 2
        wake =
            time.running + min(max(delay, Self.retryDelays.lowerBound), Self.retryDelays.upperBound)
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.scope(scope)
        writer.author(dot.author)
        writer.u64(dot.sequence)
        writer.short(lifetime)
        writer.varint(due)
        writer.varint(wake)
        if let date { writer.varint(date) }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        scope = try reader.scope()
        dot = Dot(author: try reader.author(), sequence: try reader.sequence())
        lifetime = try reader.short()
        due = try reader.varint()
        wake = try reader.varint()
        date = reader.left > 0 ? try reader.varint() : nil
        try reader.finish()
    }
}
