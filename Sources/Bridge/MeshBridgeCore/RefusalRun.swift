// SPDX-License-Identifier: Apache-2.0

/// Counts consecutive refusals. A long run suggests a fault of the connector, such as a wrong
/// secret, and not of its events.
package struct RefusalRun: Sendable {
    package static let limit = 10
    private static let probeIntervalMax = Duration.seconds(300)

    package private(set) var count = 0
    private var probeInterval = Duration.seconds(15)

    package init() {}

    /// Whether the connector must pause instead of storing further dead letters.
    package var isTooLong: Bool { count >= Self.limit }

    package mutating func recordRefusal() { count += 1 }

    /// Ends the run, after a confirmation or an operator's resume.
    package mutating func reset() { self = RefusalRun() }

    /// How long a paused connector waits before it tries again by itself.
    package mutating func nextProbeDelay() -> Duration {
        defer { probeInterval = min(probeInterval * 2, Self.probeIntervalMax) }
        return probeInterval
    }
}
