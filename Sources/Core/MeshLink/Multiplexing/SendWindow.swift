// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Limits unacknowledged bulk data to what the path delivers in three round trips and a second.
///
/// That keeps TCP busy through a retransmission, and bounds the queue in a modem or proxy that an
/// urgent message cannot overtake.
struct SendWindow {
    private static let initial = 32 << 10
    private static let sizeMin = 8 << 10
    private static let sizeMax = 8 << 20

    /// A position in the sent bytes whose acknowledgement is timed, to measure the round trip.
    private struct Probe {
        let offset: Int
        let at: Instant
        /// Whether nothing was queued ahead of it. Only such a sample may raise `baseRoundTrip`.
        let isUnloaded: Bool
    }

    private var size = Self.initial
    private var chunks: ChunkWindow = ChunkWindow()
    private var sent = 0
    private(set) var acknowledged = 0
    private var baseRoundTrip: Duration?
    private var probe: Probe?
    private var period = (start: Instant(nanoseconds: 0), bytes: 0)

    private var inFlight: Int { sent - acknowledged }
    private var periodLength: Duration { (baseRoundTrip ?? .zero) * 3 + .seconds(1) }

    var hasRoom: Bool { inFlight < size }
    var hasRoomForChunk: Bool { inFlight < chunks.size }
    /// Whether a small record may still go out although the window is full.
    var hasRoomInReserve: Bool { inFlight < size + Self.sizeMin }
    /// The number of bytes that one traffic class may send in its round-robin turn.
    var quantum: Int { min(max(size / 16, 2 << 10), 256 << 10) }
    /// The quantum for file chunks. A full one would overshoot their window and delay records.
    var chunkQuantum: Int { min(max(chunks.size / 16, 2 << 10), quantum) }

    /// Forgets the measured rate after an idle period: the path may have changed.
    mutating func restartIfIdle(now: Instant) {
        guard inFlight < MultiplexMessage.acknowledgeAfter,
            now.since(period.start) > periodLength * 2
        else { return }
        size = min(size, Self.initial)
        chunks = ChunkWindow()
        period = (now, 0)
    }

    mutating func add(_ byteCount: Int, now: Instant) {
        let isUnloaded = inFlight < MultiplexMessage.acknowledgeAfter
        sent += byteCount
        if probe == nil, inFlight >= MultiplexMessage.acknowledgeAfter {
            probe = Probe(offset: sent, at: now, isUnloaded: isUnloaded)
        }
    }

    /// Returns false if the total does not advance, or exceeds what was sent.
    mutating func acknowledge(_ total: Int, now: Instant) -> Bool {
        guard total > acknowledged, total <= sent else { return false }
        period.bytes += total - acknowledged
        chunks.acknowledge(total - acknowledged, baseRoundTrip: baseRoundTrip ?? .zero, now: now)
        acknowledged = total
        if let timed = probe, timed.offset <= total {
            let sample = now.since(timed.at)
            baseRoundTrip = timed.isUnloaded ? sample : min(baseRoundTrip ?? sample, sample)
            probe = nil
        }
        // The receiver may leave a small remainder unacknowledged indefinitely.
        if inFlight < MultiplexMessage.acknowledgeAfter { probe = nil }
        let delivered = min(period.bytes + Self.sizeMin, Self.sizeMax)
        size = max(size, delivered)
        if now.since(period.start) >= periodLength {
            size = max(delivered, size * 3 / 4)
            period = (now, 0)
        }
        return true
    }
}
