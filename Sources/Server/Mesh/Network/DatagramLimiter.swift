// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// A token bucket that holds one second's worth. It drops floods before they cost any cryptography.
struct DatagramLimiter {
    private let perSecond: Double
    private var tokens: Double
    private var last = Instant(nanoseconds: 0)

    init(perSecond: Double) {
        self.perSecond = perSecond
        tokens = perSecond
    }

    mutating func take(at now: Instant) -> Bool {
        tokens = min(perSecond, tokens + now.since(last).seconds * perSecond)
        last = now
        guard tokens >= 1 else { return false }
        tokens -= 1
        return true
    }
}
