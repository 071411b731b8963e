// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Detects a clone, which is a second process with this server's key, by its discovery beacons or
/// because the two keep superseding each other's liveness announcements.
///
/// A restart with a slow clock also causes a few such sightings, so a clone is reported only after
/// `threshold` of them within `window`.
package struct CloneWatch: Sendable {
    private static let threshold: Int = 6
    private static let window: Duration = .seconds(600)

    private var total: UInt64 = 0
    private var recent: [Instant] = []

    package init() {}

    /// - Parameter sightings: The total of other processes' beacons and announcements so far.
    package mutating func seesClone(sightings: UInt64, now: Instant) -> Bool {
        guard sightings > total else { return false }
        total = sightings
        recent = recent.filter { now.since($0) < Self.window }.suffix(Self.threshold - 1) + [now]
        return recent.count == Self.threshold
    }
}
