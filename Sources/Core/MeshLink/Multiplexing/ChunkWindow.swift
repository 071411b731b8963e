// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The part of the send window that file chunks may fill: what the path delivers in one base round
/// trip, and a margin that lets their rate grow. Only the margin queues ahead of an urgent record.
struct ChunkWindow {
    /// Twice what a receiver may leave unacknowledged, and half a second at 64 kbit/s.
    private static let sizeMin: Int = 2 * MultiplexMessage.acknowledgeAfter
    /// Allows for the scheduling of both ends on a short path.
    private static let slack: Duration = .milliseconds(5)

    private(set) var size: Int = Self.sizeMin
    private var period = (start: Instant(nanoseconds: 0), bytes: 0)

    private var targetSize: Int { period.bytes / 8 * 9 + MultiplexMessage.acknowledgeAfter }

    mutating func acknowledge(_ byteCount: Int, baseRoundTrip: Duration, now: Instant) {
        if now.since(period.start) >= baseRoundTrip + Self.slack {
            size = max(targetSize, size * 3 / 4, Self.sizeMin)
            period = (now, 0)
        }
        period.bytes += byteCount
        size = max(size, targetSize)
    }
}
