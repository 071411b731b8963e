// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// A token bucket that holds one second's worth. It drops floods before they cost any cryptography.
struct DatagramLimiter {
    private let perSecond: Double
    private var tokens: Double
    private var last = ContinuousClock.now

    init(perSecond: Double) {
        self.perSecond = perSecond
        tokens = perSecond
    }

    mutating func take(at now: ContinuousClock.Instant) -> Bool {
        tokens = min(perSecond, tokens + (now - last).seconds * perSecond)
        last = now
        guard tokens >= 1 else { return false }
        tokens -= 1
        return true
    }
}
