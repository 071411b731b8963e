// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink

/// Whether the other end of a link still answers, how fast, and what its clock shows.
struct Liveness {
    /// How long a metered peer may be silent before records for it are followed by a ping.
    private static let unconfirmedSilence: Duration = .seconds(10)

    /// The user records that the link has carried to the peer.
    var recordsSent: UInt64 = 0
    private var recordsSentWhenHeard: UInt64 = 0
    /// When anything came last.
    private(set) var lastHeard: Instant
    /// When a whole message came last.
    private var lastMessage: Instant
    /// The last three round trips, oldest first.
    private var samples: [Duration] = []
    private let estimate: Duration
    var isMetered = false
    /// Set only at the end that asked for metering.
    var keepAlive: KeepAliveInterval?
    /// Whether this end has broken the silence since `lastHeard`, which also refreshes a NAT.
    private var hasSent = false
    /// How far the peer's clock is before this host's; nil if it has not told.
    private(set) var clockOffset: Duration?
    private var nextPing: Instant
    /// When a round trip was last measured, or begun to be.
    private var lastPing: Instant?
    /// Unanswered pings, oldest first. On a slow link several are under way.
    private var pings: [(number: UInt64, at: Instant)] = []
    private var unanswered: (number: UInt64, at: Instant)? { pings.last }

    /// The lowest recent round trip, so that one delayed pong is not taken for the path's delay.
    var roundTrip: Duration? { samples.min() }

    var recordsUnanswered: UInt64 { recordsSent &- recordsSentWhenHeard }

    init(estimate: Duration = .zero, now: Instant) {
        self.estimate = estimate
        lastMessage = now
        lastHeard = now
        nextPing = now
    }

    /// A message came from the peer.
    mutating func heard(now: Instant) {
        progressed(now: now)
        lastMessage = now
    }

    /// Bytes came from the peer. Pings continue: a version 1 sender has no other sign of life.
    mutating func progressed(now: Instant) {
        if !hasSent { keepAlive?.survived(idle: now.since(lastHeard)) }
        (lastHeard, hasSent) = (now, false)
        recordsSentWhenHeard = recordsSent
    }

    /// A message went to the peer. A ping ends a silence, and the answer to one begins it.
    mutating func sent(_ message: LinkMessage) {
        switch message {
        case .ping, .pong, .clock: break
        default: hasSent = true
        }
    }

    /// A timeout that lets TCP retransmit one segment about four times, backing off each time.
    func timeout(atLeast least: Duration) -> Duration {
        let typical = samples.isEmpty ? estimate : samples.sorted()[(samples.count - 1) / 2]
        return max(least, min(typical * 40, .seconds(120)))
    }

    /// Something makes it likely that the peer is gone: it is asked at once.
    mutating func hurry(now: Instant) {
        nextPing = now
        lastPing = nil
    }

    /// Discards the measured offset, after this host's clock was set.
    mutating func forgetClock() { clockOffset = nil }

    /// Why the link should end; nil if it should not.
    ///
    /// - Parameter isNear: whether the peer is of the same site. Neighbours are probed by datagrams
    ///   every second or so; their links need little more, but must answer a ping soon.
    func verdict(isNear: Bool, _ tuning: EngineTuning, now: Instant) -> CloseReason? {
        let silence = isMetered ? tuning.meteredSilenceMax : tuning.silenceMax
        if now.since(lastHeard)
            > timeout(atLeast: silence * (isNear ? tuning.nearFactor : 1))
        {
            return .silence
        }
        guard let unanswered, lastHeard < unanswered.at else { return nil }
        let wait = now.since(unanswered.at)
        if isNear, wait > tuning.nearPatience { return .endGone }
        // A NAT that has forgotten the connection may drop its packets without a reset.
        if keepAlive != nil, wait > timeout(atLeast: tuning.silenceMax) { return .silence }
        return nil
    }

    /// Whether the peer leaves a ping unanswered for longer than lines take: it may be gone.
    func isOverdue(_ tuning: EngineTuning, now: Instant) -> Bool {
        guard let unanswered, lastHeard < unanswered.at else { return false }
        return now.since(unanswered.at) > max(tuning.answerPatience, (roundTrip ?? estimate) * 4)
    }

    /// Whether a ping or an end of the link is due.
    func isDue(isNear: Bool, _ tuning: EngineTuning, now: Instant) -> Bool {
        nextPing <= now || needsConfirmation(now: now)
            || verdict(isNear: isNear, tuning, now: now) != nil
    }

    /// The end that asked for metering needs no such ping, because the centre confirms its records.
    private func needsConfirmation(now: Instant) -> Bool {
        isMetered && keepAlive == nil && recordsUnanswered > 0
            && now.since(lastHeard) >= Self.unconfirmedSilence
    }

    /// The number of a ping that is due now; nil if none is.
    ///
    /// A peer that was just heard is there, and its own pings show it as well as answers do; it is
    /// asked now and then how far it is.
    mutating func ping(
        isNear: Bool, _ tuning: EngineTuning, _ entropy: inout SeededGenerator, now: Instant
    ) -> UInt64? {
        guard nextPing <= now || needsConfirmation(now: now) else { return nil }
        // What is unanswered on a link is not lost: to ask again would only forget since when.
        if let unanswered, lastHeard < unanswered.at { return nil }
        if needsConfirmation(now: now) { hurry(now: now) }
        let pause = pause(isNear: isNear, tuning, &entropy)
        // The first sample competes with the catch-up after an outage, so a second follows soon.
        if let lastPing, isNear || samples.count != 1, now.since(lastMessage) < pause,
            now.since(lastPing) < pause * tuning.roundTripFactor
        {
            nextPing = lastMessage.advanced(by: pause)
            return nil
        }
        let number = entropy.next()
        pings = pings.suffix(15) + [(number, now)]
        lastPing = now
        nextPing = now.advanced(by: pause)
        return number
    }

    private func pause(
        isNear: Bool, _ tuning: EngineTuning, _ entropy: inout SeededGenerator
    ) -> Duration {
        // Jitter would make a NAT timeout near the interval look like occasional outages.
        if let keepAlive, !samples.isEmpty { return keepAlive.current }
        let interval =
            isMetered && !samples.isEmpty ? tuning.meteredPingInterval : tuning.pingInterval
        return entropy.jittered(interval * (isNear ? tuning.nearFactor : 1), by: 0.2)
    }

    /// The peer answers a ping.
    ///
    /// - Returns: false if this end did not ask.
    mutating func pong(_ number: UInt64, now: Instant) -> Bool {
        guard let index = pings.firstIndex(where: { $0.number == number }) else { return false }
        samples = samples.suffix(2) + [now.since(pings[index].at)]
        pings.removeFirst(index + 1)
        return true
    }

    /// The peer says what its clock shows: milliseconds since 1970, as is this host's.
    mutating func clock(_ theirs: UInt64, ours: UInt64) {
        clockOffset = Self.difference(theirs, ours) + (samples.last ?? .zero) / 2
    }

    /// Clocks of hosts may show anything; a difference beyond a century is a century.
    private static func difference(_ one: UInt64, _ other: UInt64) -> Duration {
        let most: UInt64 = 3_155_760_000_000
        let gap = min(one > other ? one - other : other - one, most)
        return .milliseconds(one > other ? Int64(gap) : -Int64(gap))
    }
}
