// SPDX-License-Identifier: Apache-2.0

/// Detects that another client uses the same client id, and then backs off for a while.
///
/// A broker drops the older connection, so two clients that reconnect at once would both starve.
/// Many brokers give no reason, so repeated drops without a failed connection attempt count too.
package struct MQTTContention: Sendable {
    private static let dropsMax = 3
    private static let interval = Duration.seconds(30)

    private var drops: [Duration] = []
    private var yieldsUntil = Duration.zero

    package init() {}

    package func isYielding(at now: Duration) -> Bool { now < yieldsUntil }

    package mutating func recordDrop(reason: MQTTReason?, at now: Duration) {
        drops = reason == nil ? drops.filter { now - $0 < Self.interval } + [now] : []
        guard reason?.isTakeover == true || drops.count >= Self.dropsMax else { return }
        (drops, yieldsUntil) = ([], now + Self.interval)
    }

    /// An outage of the broker or the network explains the earlier drops.
    package mutating func recordOutage() { drops = [] }
}
