// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Finds a neighbour that responds to UDP probes, although no TCP connection to it succeeds.
struct BlockedNeighbours {
    /// A server that is starting or has just died also looks alive but unlinked for a moment.
    private static let delay = Duration.seconds(10)

    private var since: [NodeID: Instant] = [:]

    /// - Returns: the lowest node that has been in `unlinked` for the whole of `delay`.
    mutating func observe(_ unlinked: [NodeID], now: Instant) -> NodeID? {
        let before = since
        since = Dictionary(unlinked.map { ($0, before[$0] ?? now) }) { first, _ in first }
        return since.filter { now.since($0.value) >= Self.delay }.keys.min()
    }
}
