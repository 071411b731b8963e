// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// What this host's clock shows, and whether its peers say that it is wrong.
///
/// Of two clocks neither is the judge of the other; where most of at least two peers agree that
/// this one is off, it is, and stamps follow theirs. Stamps break ties only, so a lie of many
/// moves nothing but the order of siblings.
struct HostClock {
    /// A difference that nobody needs to hear of.
    static let tolerance = Duration.seconds(120)

    private var shown: (wall: UInt64, at: Instant)?
    /// When the clock was first read, or last set.
    private(set) var steadySince: Instant?
    private var correction = Duration.zero

    /// The host's clock shows so many milliseconds since 1970.
    ///
    /// - Returns: whether somebody has set it: what peers said of it holds no more.
    mutating func shows(_ wall: UInt64, now: Instant) -> Bool {
        defer { shown = (wall, now) }
        let isSet = self.wall(now: now).map { max(wall, $0) - min(wall, $0) > 10_000 } ?? false
        if isSet || steadySince == nil { steadySince = now }
        return isSet
    }

    /// What it shows now; nil if it was never read.
    func wall(now: Instant) -> UInt64? {
        shown.map { $0.wall &+ UInt64(now.since($0.at).nanoseconds / 1_000_000) }
    }

    /// How far peers agree that their clocks are before this host's; nil where it is well.
    static func error(by offsets: [Duration]) -> Duration? {
        let sorted = offsets.sorted()
        let off = sorted.count { $0 > tolerance || $0 < .zero - tolerance }
        guard sorted.count >= 2, off * 2 > sorted.count else { return nil }
        return sorted[sorted.count / 2]
    }

    /// Judges this host's clock.
    ///
    /// - Parameter offsets: how far each peer's clock is before this host's.
    /// - Returns: the correction, where it has changed by more than a second.
    mutating func judge(_ offsets: [Duration]) -> Duration? {
        let wanted = .zero - (Self.error(by: offsets) ?? .zero)
        let change = wanted - correction
        guard change > .seconds(1) || change < .seconds(-1) else { return nil }
        correction = wanted
        return wanted
    }
}

extension Engine {
    /// How far peers agree that their clocks are before this host's; nil where it is well.
    package var clockError: Duration? {
        HostClock.error(by: links.values.compactMap(\.liveness.clockOffset))
    }

    /// Asks all peers what their clocks show where this host's has been set.
    mutating func look(atClock wall: UInt64, _ now: Instant) {
        guard clock.shows(wall, now: now) else { return }
        for id in links.keys.sorted() {
            links[id]?.liveness.forgetClock()
            links[id]?.liveness.hurry(now: now)
        }
    }
}
