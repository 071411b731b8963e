// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Coalesces and rate-limits the requests for an early anti-entropy round. Every gap in a log
/// causes one.
struct RoundRequest {
    private var isOpen = false
    private var granted: Instant?

    mutating func open() { isOpen = true }

    func isDue(pause: Duration, now: Instant) -> Bool {
        isOpen && (granted.map { now.since($0) >= pause } ?? true)
    }

    /// Closes the request, because a round begins.
    mutating func grant(now: Instant) {
        isOpen = false
        granted = now
    }
}

/// Counts the consecutive rounds that found both ends equal. Each round compares one window (a
/// subset) of the scopes, so the ends are in sync only once all windows were equal in a row.
struct Coverage {
    private var equal = 0

    /// Counts an equal window, and returns whether that completes all `windows`.
    mutating func add(of windows: Int) -> Bool {
        equal += 1
        guard equal >= windows else { return false }
        equal = 0
        return true
    }

    mutating func restart() { equal = 0 }
}
