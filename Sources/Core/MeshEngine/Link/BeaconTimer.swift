// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Schedules and numbers the multicast beacons by which servers discover each other on a LAN.
///
/// The first beacons are frequent, so that servers that start together link within a second. Later
/// the interval grows with the site's size, so a whole site sends at most about three a second.
struct BeaconTimer {
    private var next: Instant
    private var sent: UInt64 = 0

    init(now: Instant) { next = now }

    /// Makes the next beacon due at once, for example after the host has gained an address.
    mutating func expedite(now: Instant) { next = now }

    /// - Returns: the number of a beacon that is due; nil if none is.
    mutating func due(
        siteSize: Int, _ tuning: EngineTuning, _ random: inout SeededGenerator, now: Instant
    ) -> UInt64? {
        guard next <= now else { return nil }
        let steadyInterval = max(tuning.beaconInterval, .milliseconds(300) * siteSize)
        let initialIntervals = tuning.firstBeacons
        let pause = sent < initialIntervals.count ? initialIntervals[Int(sent)] : steadyInterval
        next = now.advanced(by: random.jittered(pause, by: 0.2))
        defer { sent += 1 }
        return sent
    }
}
