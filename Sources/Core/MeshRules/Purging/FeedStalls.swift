// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Remembers which change feed positions were assigned while the clock was far behind the feed.
///
/// Positions never decrease, so they *stall* at the last time that the clock showed. Once it is
/// corrected, their records would seem to have arrived before the fault, and would expire early.
package struct FeedStalls: Hashable, Sendable {
    private struct Stall: Hashable {
        let first: FeedPosition
        /// The time at which the clock had caught up; `.end` until then.
        var caughtUp: FeedPosition
    }

    private static let countMax: Int = 64

    /// The oldest first.
    private var stalls: [Stall] = []

    package init(decoding bytes: [UInt8]?) {
        var reader = WireReader(bytes ?? [])
        func next() -> FeedPosition? {
            (try? reader.short()).flatMap { FeedPosition(String(decoding: $0, as: UTF8.self)) }
        }
        while let first = next(), let caughtUp = next() {
            stalls.append(Stall(first: first, caughtUp: caughtUp))
        }
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        for stall in stalls {
            writer.short(stall.first.description.utf8)
            writer.short(stall.caughtUp.description.utf8)
        }
        return writer.bytes
    }

    /// - Parameter stalledAt: The feed's end when a transaction found it far ahead of the clock.
    package mutating func update(stalledAt: FeedPosition?, end: FeedPosition, now: UInt64) {
        if let stalledAt, stalls.last?.caughtUp != .end {
            // The margin covers the positions of an earlier process that did not save its stall.
            stalls.append(Stall(first: stalledAt.earlier(by: .seconds(1)), caughtUp: .end))
            stalls = stalls.suffix(Self.countMax)
        }
        guard !FeedTimeline.isAhead(end, of: now) else { return }
        for index in stalls.indices {
            stalls[index].caughtUp = min(stalls[index].caughtUp, FeedPosition(at: now))
        }
    }

    /// The position of the latest time at which a position can have been assigned.
    func latestTime(of position: FeedPosition) -> FeedPosition {
        stalls.lazy.filter { $0.first <= position }.reduce(position) { max($0, $1.caughtUp) }
    }
}
