// SPDX-License-Identifier: Apache-2.0

/// Adapts the size of a sink's sends, and the delay between them, to the target's back-pressure.
package struct SendPacer: Sendable {
    private static let delayMin = Duration.milliseconds(20)
    private static let delayMax = Duration.seconds(15)
    private static let retryAfterMax = Duration.seconds(3600)
    /// This is larger than any batch, so it means no limit.
    private static let limitMax = 1 << 16

    /// The maximum number of deliveries in one send.
    private(set) var limit = limitMax
    private var delay = delayMin

    package init() {}

    /// Records a send in which the target confirmed or refused every delivery.
    package mutating func speedUp(after count: Int) {
        limit = min(max(limit, 2 * count), Self.limitMax)
        delay = max(delay / 2, Self.delayMin)
    }

    mutating func narrow(to count: Int) { limit = max(count, 1) }

    /// Records that the target asked for a retry, and returns the delay before the next send.
    package mutating func slowDown(confirmed: Int, retryAfter: Duration, jitter: Double) -> Duration
    {
        narrow(to: confirmed)
        delay = confirmed > 0 ? max(delay / 2, Self.delayMin) : min(delay * 2, Self.delayMax)
        return max(delay * (0.5 + jitter / 2), min(retryAfter, Self.retryAfterMax))
    }
}
