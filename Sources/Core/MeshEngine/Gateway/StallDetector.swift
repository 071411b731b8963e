// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Keeps a timer for each item that this server awaits from the WAN, to find those that stall.
struct StallDetector {
    /// The longest time by which a busy WAN link extends an item's timeout. It is enough to carry
    /// two messages of the largest size at 64 kbit/s.
    private static let busyExtensionMax: Duration = .seconds(300)
    private static let shortestMute: Duration = .seconds(300)
    private static let longestMute: Duration = .seconds(4 * 3600)

    private struct Wait {
        var lastProgress: Instant
        var mute: (until: Instant, period: Duration)?
    }

    private var waits: [AwaitedData: Wait] = [:]
    private var wanLastBusy: Instant?

    /// Replaces the awaited items. Those that were already awaited keep their timers.
    mutating func observe(_ awaited: Set<AwaitedData>, now: Instant) {
        waits = waits.filter { awaited.contains($0.key) }
        for item in awaited where waits[item] == nil { waits[item] = Wait(lastProgress: now) }
    }

    func isAwaited(_ item: AwaitedData) -> Bool { waits[item] != nil }

    func isReceivingRelease(now: Instant) -> Bool {
        waits.contains { item, wait in
            guard case .release = item else { return false }
            return now.since(wait.lastProgress) <= item.timeout
        }
    }

    mutating func progressed(_ item: AwaitedData, now: Instant) { waits[item]?.lastProgress = now }

    /// The WAN link is moving a backlog of records, so a second link would only compete with it.
    mutating func wanIsBusy(now: Instant) { wanLastBusy = now }

    /// Gives every item its full timeout again.
    mutating func restart(now: Instant) {
        for item in waits.keys { progressed(item, now: now) }
    }

    /// Ignores an item for a period that doubles each time, as long as the item is still awaited.
    mutating func mute(_ item: AwaitedData, now: Instant) {
        let last: Duration? = waits[item]?.mute?.period
        let period: Duration = last.map { min($0 * 2, Self.longestMute) } ?? Self.shortestMute
        waits[item]?.mute = (now.advanced(by: period), period)
    }

    /// The unmuted items that have made no progress for `factor` times their timeout.
    func stalled(factor: Int = 1, excusingBusyWAN: Bool = true, now: Instant) -> Set<AwaitedData> {
        let stalled = waits.filter { item, wait in
            if let mute = wait.mute, now < mute.until { return false }
            var timerStart: Instant = wait.lastProgress
            // A busy link may delay data, but the gateway must still answer (`workingRoute`).
            if let wanLastBusy, excusingBusyWAN, item != .workingRoute, wanLastBusy > timerStart {
                timerStart = min(wanLastBusy, timerStart.advanced(by: Self.busyExtensionMax))
            }
            return now.since(timerStart) > item.timeout * factor
        }
        return Set(stalled.keys)
    }
}
