// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The position of a change in one store's change feed. Positions are assigned in commit order.
///
/// Consumers compare positions and store them as text. Positions have gaps, so they cannot be used
/// to count changes. Only storage backends may use the number, which `tools/lint/run` checks.
package struct FeedPosition: Hashable, Comparable, Sendable {
    package static let beginning = FeedPosition(column: 0)
    package static let end = FeedPosition(column: .max)

    /// The number that a storage backend stores.
    package let column: UInt64

    package init(column: UInt64) { self.column = column }

    /// The first of the 1,024 positions of a millisecond since 1970.
    package init(at wall: UInt64) { column = min(wall, 1 << 52) << 10 }

    /// The position of the next change.
    ///
    /// Positions follow the clock, so that a machine restored from a snapshot does not reuse
    /// positions that a consumer has passed.
    package func next(at wall: UInt64) -> FeedPosition {
        max(FeedPosition(column: column + 1), FeedPosition(at: wall))
    }

    /// The cursor from which a read of the feed begins with this position.
    package var previous: FeedPosition { FeedPosition(column: column - min(column, 1)) }

    /// The position that corresponds to `time` before this one.
    package func earlier(by time: Duration) -> FeedPosition {
        let span = FeedPosition(at: UInt64(clamping: time.nanoseconds / 1_000_000)).column
        return FeedPosition(column: column - min(column, span))
    }

    /// How long before a time, in milliseconds since 1970, this position was assigned.
    package func age(at wall: UInt64) -> Duration { .milliseconds(wall - min(wall, column >> 10)) }

    package static func < (lhs: FeedPosition, rhs: FeedPosition) -> Bool { lhs.column < rhs.column }
}

extension FeedPosition: LosslessStringConvertible {
    package init?(_ text: String) {
        guard let column = UInt64(text) else { return nil }
        self.column = column
    }

    package var description: String { String(column) }
}
