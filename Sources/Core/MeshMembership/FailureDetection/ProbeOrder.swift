// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Round-robin selection of probe targets, reshuffled for each round (SWIM, §4.3).
struct ProbeOrder: Sendable {
    private var remaining: [NodeID] = []

    /// Returns nil at the end of the round.
    mutating func next() -> NodeID? { remaining.popLast() }

    /// - Parameter members: in a deterministic order, so that a seed reproduces the round.
    mutating func startRound(_ members: [NodeID], _ random: inout SeededGenerator) {
        remaining = members
        remaining.shuffle(using: &random)
    }
}
