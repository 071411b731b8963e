// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Recognises a clone that no beacon reveals: the two keep superseding each other's presence.
///
/// A server that restarts with a slow clock supersedes its predecessor too, but only a few times.
package struct CloneWatch: Sendable {
    private static let threshold: Int = 6
    private static let window: Duration = .seconds(600)

    private var total: UInt64 = 0
    private var recent: [Instant] = []

    package init() {}

    /// - Parameter superseded: How often this process has superseded a presence under its own key.
    package mutating func seesClone(superseded: UInt64, now: Instant) -> Bool {
        guard superseded > total else { return false }
        total = superseded
        recent = recent.filter { now.since($0) < Self.window }.suffix(Self.threshold - 1) + [now]
        return recent.count == Self.threshold
    }
}
