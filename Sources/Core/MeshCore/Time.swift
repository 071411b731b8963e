// SPDX-License-Identifier: Apache-2.0

/// A point on a node's monotonic clock, whose origin is arbitrary.
public struct Instant: Hashable, Comparable, Sendable {
    /// Nanoseconds since the clock's start.
    public let nanoseconds: Int64

    /// Creates an instant.
    public init(nanoseconds: Int64) { self.nanoseconds = nanoseconds }

    /// The instant `duration` later. It saturates instead of overflowing.
    public func advanced(by duration: Duration) -> Instant {
        let (sum, overflow) = nanoseconds.addingReportingOverflow(duration.nanoseconds)
        guard overflow else { return Instant(nanoseconds: sum) }
        return Instant(nanoseconds: duration < .zero ? .min : .max)
    }

    /// The time elapsed since `earlier`.
    public func since(_ earlier: Instant) -> Duration {
        .nanoseconds(nanoseconds.subtractingReportingOverflow(earlier.nanoseconds).partialValue)
    }

    /// Orders chronologically.
    public static func < (lhs: Instant, rhs: Instant) -> Bool { lhs.nanoseconds < rhs.nanoseconds }
}

extension Duration {
    /// The duration in whole nanoseconds. It saturates instead of overflowing.
    public var nanoseconds: Int64 {
        let (seconds, attoseconds) = components
        let (product, overflow) = seconds.multipliedReportingOverflow(by: 1_000_000_000)
        let (sum, carry) = product.addingReportingOverflow(attoseconds / 1_000_000_000)
        guard !overflow, !carry else { return seconds < 0 ? .min : .max }
        return sum
    }

    /// The duration in seconds, for a metric or a message.
    public var seconds: Double { Double(nanoseconds) / 1e9 }
}

/// A hybrid logical timestamp: 48 bits of milliseconds since 1970, then a 16-bit counter.
///
/// It orders concurrent versions for display and breaks ties between them, but never decides
/// whether a record is valid. See Kulkarni et al., "Logical Physical Clocks", 2014.
public struct HybridTime: Hashable, Comparable, Sendable {
    /// `milliseconds << 16 | counter`.
    public let value: UInt64

    /// Wraps a value that was read from a record.
    public init(_ value: UInt64) { self.value = value }

    /// Milliseconds since 1970 by the writer's clock.
    public var milliseconds: UInt64 { value >> 16 }

    /// How far timestamps may run ahead of the wall clock, in milliseconds. It is just enough to
    /// absorb a small backward step of the clock.
    public static let leadMax: UInt64 = 60_000

    /// The next timestamp, given a wall clock that reads `wall` milliseconds.
    ///
    /// Timestamps keep rising if the clock steps back by up to `leadMax`. After a larger correction
    /// they follow the clock at once. That is safe because causality orders the versions of a key.
    public func next(wall: UInt64) -> HybridTime {
        let clamped = min(wall, UInt64.max >> 16)
        let now = HybridTime(clamped << 16)
        guard value != .max, milliseconds <= clamped + Self.leadMax else { return now }
        return max(now, HybridTime(value + 1))
    }

    /// Orders chronologically.
    public static func < (lhs: HybridTime, rhs: HybridTime) -> Bool { lhs.value < rhs.value }
}
