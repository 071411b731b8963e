// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshMembership
internal import MeshReplication
internal import MeshTrust

/// Detects stalls of one server that end before the final audit, where the oracle cannot see them.
///
/// Each check returns a description of the violation, or nil.
struct LivenessChecker {
    /// This is about a minute.
    private static let undetectedTicksMax: Int = 300

    /// For how many ticks the server has considered each dead neighbour alive.
    private var undetectedTicks: [NodeID: Int] = [:]

    /// Checks that no log still waits for a dependency that the store has just ingested.
    static func violation(of node: SimulatedNode, after input: Input) -> String? {
        guard case .ingested(_, let ticket, let outcome) = input, outcome.hasAdvanced else {
            return nil
        }
        for entry in (node.engine?.pausedLogs.all ?? [:]).values {
            if case .waits(.record(ticket.message.log, let sequence)) = entry.cause,
                sequence <= outcome.frontier
            {
                return "\(node.name) still waits for a record that has arrived"
            }
        }
        return nil
    }

    mutating func tick(_ node: SimulatedNode, among nodes: [SimulatedNode], at now: Instant)
        -> String?
    {
        countUndetectedFailures(of: node, among: nodes)
        if undetectedTicks.values.contains(where: { $0 > Self.undetectedTicksMax }) {
            return "\(node.name) has considered a dead neighbour alive for a minute"
        }
        // A blocked log's backoff starts at one second and doubles, which bounds its attempts.
        let isOvercounted: Bool = (node.engine?.pausedLogs.all ?? [:]).values.contains {
            now.since($0.since) < .seconds((1 << (min($0.attempts, 9) - 1)) - 1)
        }
        return isOvercounted ? "\(node.name) backs off for tries that it has not made" : nil
    }

    /// Skips large sites, where a server relies on others to probe most of its neighbours.
    private mutating func countUndetectedFailures(
        of node: SimulatedNode, among nodes: [SimulatedNode]
    ) {
        guard let membership = node.engine?.membership, !membership.isLargeSite, !node.isPaused
        else {
            return undetectedTicks = [:]
        }
        let undetected: [NodeID] = membership.members
            .filter { $0.state == .alive && $0.site == node.site }.map(\.node)
            .filter { id in !nodes.contains { $0.id == id && $0.isUp } }
        undetectedTicks = Dictionary(
            uniqueKeysWithValues: undetected.map { ($0, undetectedTicks[$0, default: 0] + 1) })
    }
}
