// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Limits the bytes in flight while a link sends file chunks, so they hardly delay urgent records.
///
/// The limit is what the path delivered in one unloaded round trip, plus a margin so that the rate
/// can grow. Only that margin queues in the network.
struct ChunkWindow {
    /// Twice what a receiver may leave unacknowledged, and half a second at 64 kbit/s.
    private static let sizeMin: Int = 2 * MultiplexMessage.acknowledgeAfter
    /// Lengthens each measuring period, because scheduling delays dominate on a short path.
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
