// SPDX-License-Identifier: Apache-2.0

/// Counts consecutively refused events. A long streak suggests that the connector is at fault, for
/// example through a wrong secret, rather than the events.
package struct RefusalStreak: Sendable {
    package static let limit = 10
    private static let probeIntervalMax = Duration.seconds(300)

    package private(set) var count = 0
    private var probeInterval = Duration.seconds(15)

    package init() {}

    /// Whether the connector must pause instead of storing further dead letters.
    package var isTooLong: Bool { count >= Self.limit }

    package mutating func recordRefusal() { count += 1 }

    /// Ends the streak, after a successful delivery or when an operator resumes the connector.
    package mutating func reset() { self = RefusalStreak() }

    /// How long a paused connector waits before it tries again by itself.
    package mutating func nextProbeDelay() -> Duration {
        defer { probeInterval = min(probeInterval * 2, Self.probeIntervalMax) }
        return probeInterval
    }
}
