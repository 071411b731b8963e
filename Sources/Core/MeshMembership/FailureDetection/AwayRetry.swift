// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Retries an unreachable member indefinitely, with capped exponential backoff.
struct AwayRetry: Sendable {
    private var next: Instant
    private var tries = 0

    /// A member that was never tried is tried at once.
    init(_ now: Instant) { next = now }

    /// Resets the backoff when the member becomes unreachable.
    mutating func begin(_ now: Instant, _ tuning: MembershipTuning) {
        tries = 0
        next = now.advanced(by: tuning.awayBackoff)
    }

    func isDue(_ now: Instant) -> Bool { next <= now }

    /// Records an attempt, and doubles the backoff.
    mutating func advance(
        _ now: Instant, _ tuning: MembershipTuning, entropy: inout SeededGenerator
    ) {
        let backoff = min(tuning.awayBackoff * (1 << tries), tuning.awayBackoffMax)
        tries = min(tries + 1, 10)
        next = now.advanced(by: entropy.jittered(backoff, by: 0.3))
    }
}
