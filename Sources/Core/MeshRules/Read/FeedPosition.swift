// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Where a change stands in a store's feed. Positions are handed out in the order of commit.
///
/// Followers compare positions and carry them as text. They cannot count with them: positions have
/// gaps. Only the adapters of the port see the number, which `tools/lint/run` checks.
package struct FeedPosition: Hashable, Comparable, Sendable {
    /// Before everything.
    package static let beginning = FeedPosition(column: 0)
    /// After everything.
    package static let end = FeedPosition(column: .max)

    /// The number that an adapter stores.
    package let column: UInt64

    /// Reads what an adapter has stored.
    package init(column: UInt64) { self.column = column }

    /// The first of the 1,024 positions of a millisecond since 1970.
    package init(at wall: UInt64) { column = min(wall, 1 << 52) << 10 }

    /// The position of the next change.
    ///
    /// Positions follow the clock. So a machine that was put back does not give those again that a
    /// follower has gone past.
    package func next(at wall: UInt64) -> FeedPosition {
        max(FeedPosition(column: column + 1), FeedPosition(at: wall))
    }

    /// The position after which the feed begins with this one.
    package var previous: FeedPosition { FeedPosition(column: column - min(column, 1)) }

    /// Where the feed stood some time before.
    package func earlier(by time: Duration) -> FeedPosition {
        let span = FeedPosition(at: UInt64(clamping: time.nanoseconds / 1_000_000)).column
        return FeedPosition(column: column - min(column, span))
    }

    /// How long before a time, in milliseconds since 1970, this position was assigned.
    package func age(at wall: UInt64) -> Duration { .milliseconds(wall - min(wall, column >> 10)) }

    /// Earlier is less.
    package static func < (lhs: FeedPosition, rhs: FeedPosition) -> Bool { lhs.column < rhs.column }
}

extension FeedPosition: LosslessStringConvertible {
    /// Reads what a follower brings back.
    package init?(_ text: String) {
        guard let column = UInt64(text) else { return nil }
        self.column = column
    }

    /// What a follower carries.
    package var description: String { String(column) }
}
