// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink

/// The keep-alive state of one link: when to ping, when to time out, and the measured round trip
/// and clock offset. On a *metered* link, one end pays for traffic, so pings are rare.
struct Liveness {
    /// If a metered peer has been silent for this long, sending it records also triggers a ping.
    private static let unconfirmedSilence: Duration = .seconds(10)

    /// The user records that the link has carried to the peer.
    var recordsSent: UInt64 = 0
    private var recordsSentWhenHeard: UInt64 = 0
    /// When any bytes last arrived.
    private(set) var lastHeard: Instant
    /// When a complete message last arrived.
    private var lastMessage: Instant
    /// The last three round trips, oldest first.
    private var samples: [Duration] = []
    private let estimate: Duration
    var isMetered = false
    /// Set only at the end that asked for metering.
    var keepAlive: KeepAliveInterval?
    /// Whether this end has sent a message since `lastHeard`, which refreshes a NAT mapping too.
    private var hasSent = false
    /// How far the peer's clock is ahead of this host's; nil until the peer has sent its time.
    private(set) var clockOffset: Duration?
    private var nextPing: Instant
    private var lastPing: Instant?
    /// Unanswered pings, oldest first. On a slow link several are under way.
    private var pings: [(number: UInt64, at: Instant)] = []
    private var unanswered: (number: UInt64, at: Instant)? { pings.last }

    /// The lowest recent round trip, so that one delayed pong is not taken for the path's delay.
    var roundTrip: Duration? { samples.min() }

    var recordsSinceHeard: UInt64 { recordsSent &- recordsSentWhenHeard }

    init(estimate: Duration = .zero, now: Instant) {
        self.estimate = estimate
        lastMessage = now
        lastHeard = now
        nextPing = now
    }

    mutating func receivedMessage(now: Instant) {
        receivedBytes(now: now)
        lastMessage = now
    }

    /// Records incoming bytes without postponing the next ping. A peer on wire version 1 needs
    /// pings to keep the link open while it sends a long message.
    mutating func receivedBytes(now: Instant) {
        if !hasSent { keepAlive?.survived(idle: now.since(lastHeard)) }
        (lastHeard, hasSent) = (now, false)
        recordsSentWhenHeard = recordsSent
    }

    /// Notes that the link is not idle, unless the message is itself part of a keep-alive exchange.
    mutating func sent(_ message: LinkMessage) {
        switch message {
        case .ping, .pong, .clock: break
        default: hasSent = true
        }
    }

    /// A timeout that lets TCP retransmit one segment about four times, backing off each time.
    func timeout(atLeast minimum: Duration) -> Duration {
        let typical = samples.isEmpty ? estimate : samples.sorted()[(samples.count - 1) / 2]
        return max(minimum, min(typical * 40, .seconds(120)))
    }

    /// Makes a ping due at once, because the peer may be unreachable.
    mutating func expedite(now: Instant) {
        nextPing = now
        lastPing = nil
    }

    /// Discards the measured offset, after this host's clock was set.
    mutating func forgetClock() { clockOffset = nil }

    /// Returns why the link should close, or nil if it should stay open.
    ///
    /// Peers of the same site are probed by datagrams about once a second. Their links may
    /// therefore be silent for longer, but must respond to a ping sooner.
    func closeReason(isSameSite: Bool, _ tuning: EngineTuning, now: Instant) -> CloseReason? {
        let silence = isMetered ? tuning.meteredSilenceMax : tuning.silenceMax
        if now.since(lastHeard)
            > timeout(atLeast: silence * (isSameSite ? tuning.sameSiteFactor : 1))
        {
            return .timedOut
        }
        guard let unanswered, lastHeard < unanswered.at else { return nil }
        let wait = now.since(unanswered.at)
        if isSameSite, wait > tuning.sameSiteTimeout { return .halfOpen }
        // A NAT that has forgotten the connection may drop its packets without a reset.
        if keepAlive != nil, wait > timeout(atLeast: tuning.silenceMax) { return .timedOut }
        return nil
    }

    /// Whether a pong is later than network delay explains.
    func isOverdue(_ tuning: EngineTuning, now: Instant) -> Bool {
        guard let unanswered, lastHeard < unanswered.at else { return false }
        return now.since(unanswered.at) > max(tuning.pongTimeout, (roundTrip ?? estimate) * 4)
    }

    func isDue(isSameSite: Bool, _ tuning: EngineTuning, now: Instant) -> Bool {
        nextPing <= now || needsConfirmation(now: now)
            || closeReason(isSameSite: isSameSite, tuning, now: now) != nil
    }

    /// Whether to ping a silent metered peer after sending it records. The end that asked for
    /// metering never does, because the centre confirms its records.
    private func needsConfirmation(now: Instant) -> Bool {
        isMetered && keepAlive == nil && recordsSinceHeard > 0
            && now.since(lastHeard) >= Self.unconfirmedSilence
    }

    /// Returns the number of the ping to send now, if one is due.
    ///
    /// Any message shows that the peer is alive, so an active peer is pinged only occasionally, to
    /// measure the round trip.
    mutating func takeDuePing(
        isSameSite: Bool, _ tuning: EngineTuning, _ random: inout SeededGenerator, now: Instant
    ) -> UInt64? {
        guard nextPing <= now || needsConfirmation(now: now) else { return nil }
        // The link is reliable, so a second ping would only restart the timeout.
        if let unanswered, lastHeard < unanswered.at { return nil }
        if needsConfirmation(now: now) { expedite(now: now) }
        let pause = pause(isSameSite: isSameSite, tuning, &random)
        // The first sample competes with the catch-up after an outage, so a second follows soon.
        if let lastPing, isSameSite || samples.count != 1, now.since(lastMessage) < pause,
            now.since(lastPing) < pause * tuning.roundTripFactor
        {
            nextPing = lastMessage.advanced(by: pause)
            return nil
        }
        let number = random.next()
        pings = pings.suffix(15) + [(number, now)]
        lastPing = now
        nextPing = now.advanced(by: pause)
        return number
    }

    private func pause(
        isSameSite: Bool, _ tuning: EngineTuning, _ random: inout SeededGenerator
    ) -> Duration {
        // Jitter would make a NAT timeout near the interval look like occasional outages.
        if let keepAlive, !samples.isEmpty { return keepAlive.current }
        let interval =
            isMetered && !samples.isEmpty ? tuning.meteredPingInterval : tuning.pingInterval
        return random.jittered(interval * (isSameSite ? tuning.sameSiteFactor : 1), by: 0.2)
    }

    /// - Returns: false if the pong matches no outstanding ping.
    mutating func receivedPong(_ number: UInt64, now: Instant) -> Bool {
        guard let index = pings.firstIndex(where: { $0.number == number }) else { return false }
        samples = samples.suffix(2) + [now.since(pings[index].at)]
        pings.removeFirst(index + 1)
        return true
    }

    /// Updates the clock offset. Both times are in milliseconds since 1970.
    mutating func receivedClock(_ theirs: UInt64, ours: UInt64) {
        clockOffset = Self.difference(theirs, ours) + (samples.last ?? .zero) / 2
    }

    /// Clamps the difference to a century, because a peer can send any value.
    private static func difference(_ lhs: UInt64, _ rhs: UInt64) -> Duration {
        let century: UInt64 = 3_155_760_000_000
        let gap = min(lhs > rhs ? lhs - rhs : rhs - lhs, century)
        return .milliseconds(lhs > rhs ? Int64(gap) : -Int64(gap))
    }
}
