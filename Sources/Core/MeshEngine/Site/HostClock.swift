// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// This host's wall clock, and its error according to the peers' clocks.
///
/// The error is estimated in two ways. `verdict` trusts central servers most, and is used for
/// health alarms and schedules. `correction` is subtracted from the timestamps of new records. A
/// correction needs at least two peers, so one wrong central server cannot shift the timestamps.
struct HostClock {
    static let tolerance = Duration.seconds(120)
    /// How long peers get to answer after a start, or after a jump of the clock.
    static let checkTimeout = Duration.seconds(15)

    /// Whose time the peers take this server's for.
    enum Role {
        case ordinary
        /// The server is linked to a central server, or has had its time from one.
        case relay
        case central
    }

    var verdict = ClockVerdict()
    var role: Role = .ordinary
    private var lastReading: (wall: UInt64, at: Instant)?
    /// When the clock was first read, or last jumped.
    private(set) var steadySince: Instant?
    /// When a peer first reported its clock after that.
    private(set) var peerClocksSince: Instant?
    private var correction = Duration.zero

    /// - Parameter wall: the wall clock, in milliseconds since 1970.
    /// - Returns: whether the clock has jumped by over 10 s, which invalidates measured offsets.
    mutating func recordReading(_ wall: UInt64, now: Instant) -> Bool {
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

    /// What to add to the time that is sent to peers. Nil while a relay lacks the centre's time, or
    /// a central server's clock is `unchecked` or `unconfirmed`.
    var offsetForPeers: Duration? {
        switch role {
        case .ordinary: .zero
        case .relay where verdict.decidingRank == nil: nil
        case .central where [.unchecked, .unconfirmed].contains(verdict.status): nil
        case .relay, .central: verdict.error ?? .zero
        }
    }

    /// Follows the peers' median clock if most peers disagree with this host.
    ///
    /// - Parameter offsets: how far each peer's clock is ahead of this host's.
    /// - Returns: the new correction, if it has changed by more than a second.
    mutating func updateCorrection(_ offsets: [Duration]) -> Duration? {
        let disagreeing: Int = offsets.count { !Self.agrees($0) }
        let isOutvoted: Bool = offsets.count >= 2 && disagreeing * 2 > offsets.count
        let peersAheadBy: Duration = isOutvoted ? offsets.sorted()[offsets.count / 2] : .zero
        let target: Duration = .zero - peersAheadBy
        let change = target - correction
        guard change > .seconds(1) || change < .seconds(-1) else { return nil }
        correction = target
        return target
    }
}
