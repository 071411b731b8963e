// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import MeshContent
internal import MeshCore
internal import MeshEngine
internal import MeshProcess

/// The local time at which scheduled content releases are activated. It is extrapolated from the
/// engine's last reading, so a step of the system clock has no effect until the engine has seen it.
struct ContentClock {
    /// A release that a wrong clock activated early is reverted only if its scheduled time is still
    /// more than this far ahead. The margin exceeds the tolerated clock skew.
    private static let undoMarginSeconds: Int64 = 300

    var reading: ClockReading?

    /// - Parameter signed: when the oldest and the newest known release were signed, in seconds
    ///   since 1970. A clock that shows an earlier time must be wrong.
    func time(by host: any ReadableClock, signed: ClosedRange<Int64>?) -> RolloutTime {
        let now: Instant = host.now
        var hostSeconds = Int64(host.wallMilliseconds / 1000)
        if let reading {
            let elapsed = now.since(reading.at).nanoseconds / 1_000_000
            hostSeconds = (Int64(clamping: reading.wall) &+ elapsed) / 1000
        }
        let clock = ScheduleClock(own: hostSeconds, evidence, signed: signed)
        let latest = clock.latestPossible.map { time in
            // If the UTC offset fell within the last three hours, as when summer time ends, later
            // local times have already occurred once. Their activations must not be undone.
            let repeated = Self.utcOffset(at: time - 3 * 3600) - Self.utcOffset(at: time)
            return LocalMinute.text(at: time + Self.undoMarginSeconds + Int64(max(0, repeated)))
        }
        return RolloutTime(
            monotonic: now, local: LocalMinute.text(at: clock.now), mayActivate: clock.mayActivate,
            latestPossible: latest)
    }

    /// Whether the clocks of other servers agree with this host's clock.
    private var evidence: ScheduleClock.Evidence {
        switch reading?.status ?? .unchecked {
        case .unchecked: .pending
        case .unconfirmed: .absent
        case .confirmed: .agreement
        case .disputed(let offset): .dispute(offset: offset.components.seconds)
        case .wrong(let offset): .overruled(offset: offset.components.seconds)
        }
    }

    private static func utcOffset(at time: Int64) -> Int {
        var (seconds, parts) = (time_t(clamping: time), tm())
        localtime_r(&seconds, &parts)
        return parts.tm_gmtoff
    }
}
