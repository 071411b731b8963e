// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Keeps a timer for each item that this server awaits from the WAN, to find those that stall.
struct StallDetector {
    /// The longest time by which a busy WAN link extends an item's timeout. It is enough to carry
    /// two messages of the largest size at 64 kbit/s.
    private static let saturationMax: Duration = .seconds(300)
    private static let shortestMute: Duration = .seconds(300)
    private static let longestMute: Duration = .seconds(4 * 3600)

    private struct Wait {
        var lastProgress: Instant
        var mute: (until: Instant, period: Duration)?
    }

    private var waits: [Demand: Wait] = [:]
    private var lastSaturated: Instant?

    /// Replaces the awaited items. Those that were already awaited keep their timers.
    mutating func observe(_ demands: Set<Demand>, now: Instant) {
        waits = waits.filter { demands.contains($0.key) }
        for demand in demands where waits[demand] == nil { waits[demand] = Wait(lastProgress: now) }
    }

    func isOpen(_ demand: Demand) -> Bool { waits[demand] != nil }

    /// Whether a release is being downloaded, and has not stalled.
    func isReceivingRelease(now: Instant) -> Bool {
        waits.contains { demand, wait in
            guard case .release = demand else { return false }
            return now.since(wait.lastProgress) <= demand.timeout
        }
    }

    mutating func progressed(_ demand: Demand, now: Instant) { waits[demand]?.lastProgress = now }

    /// The WAN link is moving a backlog of records, so a second link would only compete with it.
    mutating func saturated(now: Instant) { lastSaturated = now }

    /// Gives every item its full timeout again.
    mutating func restart(now: Instant) {
        for demand in waits.keys { progressed(demand, now: now) }
    }

    /// Ignores an item for a period that doubles each time, as long as the item is still awaited.
    mutating func mute(_ demand: Demand, now: Instant) {
        let last: Duration? = waits[demand]?.mute?.period
        let period: Duration = last.map { min($0 * 2, Self.longestMute) } ?? Self.shortestMute
        waits[demand]?.mute = (now.advanced(by: period), period)
    }

    /// - Parameters:
    ///   - factor: multiplies every timeout.
    ///   - excusingBusyWAN: whether a busy WAN link extends the timeouts.
    func stalled(factor: Int = 1, excusingSaturation: Bool = true, now: Instant) -> Set<Demand> {
        let stalled = waits.filter { demand, wait in
            guard wait.mute.map({ $0.until <= now }) ?? true else { return false }
            var since: Instant = wait.lastProgress
            if let lastSaturated, excusingSaturation, demand != .route {
                since = min(max(since, lastSaturated), since.advanced(by: Self.saturationMax))
            }
            return now.since(since) > demand.timeout * factor
        }
        return Set(stalled.keys)
    }
}
