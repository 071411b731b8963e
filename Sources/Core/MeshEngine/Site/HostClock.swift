// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// This host's wall clock, and its error according to the peers' clocks.
///
/// The error is estimated in two ways. `verdict`, which `ClockMonitor` updates, trusts the centre's
/// time most, and is used for health alarms and schedules. `correction` shifts the timestamps of
/// records. It needs a majority of at least two peers, so that one wrong centre cannot move them.
struct HostClock {
    static let tolerance = Duration.seconds(120)
    /// How long peers get to answer after a start, or after a jump of the clock.
    static let checkTimeout = Duration.seconds(15)

    var verdict = ClockVerdict()
    /// Whether other servers take their time from this one.
    var isTimeSource = false
    private var lastReading: (wall: UInt64, at: Instant)?
    /// When the clock was first read, or last jumped.
    private(set) var steadySince: Instant?
    /// When a peer first reported its clock after that.
    private(set) var peerClocksSince: Instant?
    private var correction = Duration.zero

    /// Records a reading of the wall clock, in milliseconds since 1970.
    ///
    /// - Returns: whether the clock has jumped by over 10 s, which invalidates measured offsets.
    mutating func update(_ wall: UInt64, now: Instant) -> Bool {
        defer { lastReading = (wall, now) }
        let hasJumped = self.wall(now: now).map { max(wall, $0) - min(wall, $0) > 10_000 } ?? false
        if hasJumped || steadySince == nil {
            (steadySince, peerClocksSince, verdict) = (now, nil, ClockVerdict())
        }
        return hasJumped
    }

    /// Records whether any linked peer's clock offset is known. If all such peers disconnect before
    /// there is a verdict, the wait starts again with the next one.
    mutating func updatePeerClocks(areKnown: Bool, now: Instant) {
        if areKnown {
            peerClocksSince = peerClocksSince ?? now
        } else if verdict.status == .unchecked {
            peerClocksSince = nil
        }
    }

    func wall(now: Instant) -> UInt64? {
        lastReading.map { $0.wall &+ UInt64(now.since($0.at).nanoseconds / 1_000_000) }
    }

    static func agrees(_ offset: Duration) -> Bool {
        (.zero - tolerance...tolerance).contains(offset)
    }

    /// What to add to the time that is sent to peers. Nil if this server is a time source whose own
    /// clock is still `unchecked` or `unconfirmed`.
    var offsetForPeers: Duration? {
        guard isTimeSource else { return .zero }
        return [.unchecked, .unconfirmed].contains(verdict.status) ? nil : verdict.error ?? .zero
    }

    /// The peers' median offset from this host's clock. Returns nil unless there are at least two
    /// peers, and most of them disagree with this host.
    private static func error(by offsets: [Duration]) -> Duration? {
        let sorted = offsets.sorted()
        let disagreeing = sorted.count { !agrees($0) }
        guard sorted.count >= 2, disagreeing * 2 > sorted.count else { return nil }
        return sorted[sorted.count / 2]
    }

    /// - Parameter offsets: how far each peer's clock is ahead of this host's.
    /// - Returns: the new correction, if it has changed by more than a second.
    mutating func updateCorrection(_ offsets: [Duration]) -> Duration? {
        let target = .zero - (Self.error(by: offsets) ?? .zero)
        let change = target - correction
        guard change > .seconds(1) || change < .seconds(-1) else { return nil }
        correction = target
        return target
    }
}
