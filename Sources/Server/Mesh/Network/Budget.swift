// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// How many datagrams are looked at in a second: the rest are dropped before any arithmetic.
struct Budget {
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
