// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Counts a peer's messages with invalid signatures, in a sliding window of one minute.
struct Strikes {
    private var times: [Instant] = []

    mutating func add(now: Instant) -> Int {
        times = times.filter { now.since($0) < .seconds(60) } + [now]
        return times.count
    }
}
