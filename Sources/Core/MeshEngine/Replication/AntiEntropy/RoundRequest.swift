// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Coalesces and rate-limits the requests for an early anti-entropy round. Every gap in a log
/// causes such a request.
struct RoundRequest {
    private var isPending = false
    private var lastServed: Instant?

    mutating func request() { isPending = true }

    func isDue(pause: Duration, now: Instant) -> Bool {
        isPending && (lastServed.map { now.since($0) >= pause } ?? true)
    }

    mutating func markServed(now: Instant) {
        isPending = false
        lastServed = now
    }
}

/// Counts the consecutive rounds that found both ends equal. Each round compares one subset of the
/// scopes, so the ends are in sync only once all subsets were equal in a row.
struct EqualRounds {
    private var equalCount = 0

    /// Counts a round that found its subset equal, and returns whether that completes all subsets.
    mutating func add(needed subsetCount: Int) -> Bool {
        equalCount += 1
        guard equalCount >= subsetCount else { return false }
        equalCount = 0
        return true
    }

    mutating func restart() { equalCount = 0 }
}
