// SPDX-License-Identifier: Apache-2.0

/// Adapts the size and spacing of a sink's calls to what its target takes.
package struct SendPace: Sendable {
    private static let delayMin = Duration.milliseconds(20)
    private static let delayMax = Duration.seconds(15)
    private static let retryAfterMax = Duration.seconds(3600)
    /// This exceeds every batch.
    private static let limitMax = 1 << 16

    /// The most deliveries in one call.
    private(set) var limit = limitMax
    private var delay = delayMin

    package init() {}

    /// Records a call in which the target decided on every delivery.
    package mutating func speedUp(after count: Int) {
        limit = min(max(limit, 2 * count), Self.limitMax)
        delay = max(delay / 2, Self.delayMin)
    }

    mutating func narrow(to count: Int) { limit = max(count, 1) }

    /// Records a deferral, and returns the time until the next call.
    package mutating func slowDown(confirmed: Int, retryAfter: Duration, jitter: Double) -> Duration
    {
        narrow(to: confirmed)
        delay = confirmed > 0 ? max(delay / 2, Self.delayMin) : min(delay * 2, Self.delayMax)
        return max(delay * (0.5 + jitter / 2), min(retryAfter, Self.retryAfterMax))
    }
}
