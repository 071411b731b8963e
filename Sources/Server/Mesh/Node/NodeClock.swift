// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The monotonic clock of one node, which starts at zero.
struct NodeClock: Sendable {
    private let started: ContinuousClock.Instant = .now

    var uptime: Duration { ContinuousClock.now - started }
    var now: Instant { Instant(nanoseconds: uptime.nanoseconds) }
}
