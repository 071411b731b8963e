// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Limits unacknowledged bulk data, so that it fills a line but hardly delays its other users.
///
/// Once a round trip, the window is set to what the measured rate needs for the queue that
/// `QueueDelay` allows. Now and then it drains, to find out how much of the queue is its own.
struct SendWindow {
    private static let initial: Int = 32 << 10
    /// The receiver may leave half of this unacknowledged.
    private static let sizeMin: Int = 2 * MultiplexMessage.acknowledgeAfter
    private static let sizeMax: Int = 8 << 20
    private static let reserve: Int = 8 << 10
    private static let turn: Duration = .milliseconds(20)
    private static let periodMin: Duration = .milliseconds(100)
    /// A lost packet delays all that follows it for this many periods, as a queue would.
    private static let retransmissionPeriods: Int = 2
    private static let drainIntervalMin: Duration = .seconds(10)

    /// The time over which one rate and one queue are measured.
    private struct Period {
        let start: Instant
        var isDrained: Bool = false
        var bytes: Int = 0
        var fastest: QueueDelay.Sample?
    }

    private var size: Int = Self.initial
    private var bytesPerTurn: Int = 0
    /// The sizes that the latest periods needed, while their queue exceeded the target.
    private var neededOverTarget: [Int] = []
    private var sent: Int = 0
    private(set) var acknowledged: Int = 0
    /// When the unacknowledged bytes were sent, by the total after them.
    private var sendTimes: ArraySlice<(end: Int, at: Instant)> = []
    private var delay: QueueDelay?
    private var period: Period?
    private var lastActive: Instant = Instant(nanoseconds: 0)
    private var lastDrained: Instant = Instant(nanoseconds: 0)
    private var lastEmpty: Instant = Instant(nanoseconds: 0)
    /// While the window drains, the total that has to be acknowledged.
    private var drainEnd: Int?

    private var inFlight: Int { sent - acknowledged }
    private var drainedRoundTrip: Duration { delay?.drainedRoundTrip ?? .zero }

    var hasRoom: Bool { inFlight < size && drainEnd == nil }
    /// Whether a small record may still go out although the window is full.
    var hasRoomInReserve: Bool {
        inFlight < size + Self.reserve && sent - (drainEnd ?? sent) < Self.reserve
    }
    /// The number of bytes that one traffic class may send in its round-robin turn. Each turn costs
    /// an acknowledgement and a partly filled packet.
    var quantum: Int { min(max(size / 16, min(bytesPerTurn, size / 2), 2 << 10), 256 << 10) }

    /// Forgets the measured rate after an idle period: the path may have changed.
    mutating func restartIfIdle(now: Instant) {
        guard inFlight < MultiplexMessage.acknowledgeAfter,
            now.since(lastActive) > drainedRoundTrip * 6 + .seconds(2)
        else { return }
        size = min(size, Self.initial)
        period = nil
        neededOverTarget = []
        lastDrained = now
    }

    mutating func add(_ byteCount: Int, now: Instant) {
        sent += byteCount
        if let last = sendTimes.last, now.since(last.at) < .milliseconds(1) {
            sendTimes[sendTimes.endIndex - 1].end = sent
        } else {
            sendTimes.append((sent, now))
        }
    }

    /// Returns false if the total does not advance, or exceeds what was sent.
    ///
    /// - Parameter arrival: when the peer had that total, by its own clock if it has said so.
    mutating func acknowledge(_ total: Int, at arrival: Instant, now: Instant) -> Bool {
        guard total > acknowledged, total <= sent else { return false }
        sendTimes = sendTimes.drop { $0.end < total }
        let sentAt: Instant = sendTimes.first?.at ?? now
        let sample = QueueDelay.Sample(
            out: arrival.since(sentAt), back: now.since(arrival), roundTrip: now.since(sentAt))
        period?.bytes += total - acknowledged
        acknowledged = total
        lastActive = now
        if let end = drainEnd {
            if total >= end { drainEnd = nil }
            lastDrained = now
            return true
        }
        measure(sample, now: now)
        return true
    }

    private mutating func measure(_ sample: QueueDelay.Sample, now: Instant) {
        var current: Period = period ?? Period(start: now, isDrained: true)
        let fastest: QueueDelay.Sample = sample.fastest(with: current.fastest ?? sample)
        current.fastest = fastest
        period = current
        let length: Duration = now.since(current.start)
        guard length >= max(fastest.roundTrip, Self.periodMin) else { return }
        resize(after: current, with: fastest, now: now)
        period = Period(start: now)
        guard isDrainDue(now: now) else { return }
        period = nil
        lastDrained = now
        guard inFlight >= MultiplexMessage.acknowledgeAfter else { return }
        drainEnd = sent - MultiplexMessage.acknowledgeAfter + 1
    }

    /// A queue that was nearly empty needs no drain, unless the base was measured behind a queue.
    private func isDrainDue(now: Instant) -> Bool {
        let interval: Duration = max(Self.drainIntervalMin, drainedRoundTrip * 20)
        return now.since(lastDrained) > interval * (now.since(lastEmpty) < interval ? 4 : 1)
    }

    private mutating func resize(after period: Period, with sample: QueueDelay.Sample, now: Instant)
    {
        let rate = Double(period.bytes) / now.since(period.start).seconds
        var estimate: QueueDelay = delay ?? QueueDelay(sample, now: now)
        let queue: Duration = estimate.measure(sample, isDrained: period.isDrained, now: now)
        delay = estimate
        if queue < estimate.margin / 2 { lastEmpty = now }
        let bytes: (Duration) -> Int = { Int(min(max(rate * $0.seconds, 0), Double(Self.sizeMax))) }
        bytesPerTurn = bytes(Self.turn)
        let unqueued: Duration = sample.roundTrip - queue
        let needed: Int = bytes(unqueued + estimate.target)
        if queue > estimate.target {
            neededOverTarget = neededOverTarget.suffix(Self.retransmissionPeriods) + [needed]
            guard neededOverTarget.count > Self.retransmissionPeriods else { return }
            size = min(size, neededOverTarget.reduce(Self.sizeMin, max))
            return
        }
        if !period.isDrained { neededOverTarget = [] }
        if queue < estimate.spareBelow, !period.isDrained {
            // Three round trips keep TCP busy through a retransmission.
            size = max(size, needed, min(size * 2, bytes(unqueued * 3)))
        } else {
            size = max(size, needed + MultiplexMessage.acknowledgeAfter)
        }
    }
}
