// SPDX-License-Identifier: Apache-2.0

internal import MeshOracle
internal import MeshStore

/// Checks a converged mesh against the history of its clients.
struct FinalAudit {
    let fleet: Fleet
    let history: History
    let model: ClientModel
    let workload: Workload
    let consumers: FeedConsumers

    /// - Throws: `RunFailure` for the first broken guarantee.
    func run() throws {
        let members: [SimulatedNode] = fleet.members
        // The consumer of a server that has just started may not have reconnected yet.
        for node in members where !consumers.isConnected(to: node) { consumers.connect(to: node) }
        let violation: String? =
            try history.incidents.check(at: members) ?? checkRecords(at: members)
            ?? consumers.checkRoaming(at: members)
            ?? workload.check(at: members) ?? consumers.checkConnectors(at: members)
        if let violation { throw RunFailure(reason: violation) }
    }

    /// Checks each server against the oracle, its own feed and every other server.
    private func checkRecords(at nodes: [SimulatedNode]) throws -> String? {
        var views: [(node: SimulatedNode, cells: [Oracle.Cell: [Oracle.WriteID]])] = []
        for node in nodes {
            if let store = node.store { views.append((node, try model.readAll(store))) }
        }
        for (node, cells) in views {
            if let violation = history.oracle.check(cells, reads: node.reads) {
                return "\(node.name): \(violation)"
            }
            if let violation = history.oracle.check(consumer: node.name, cells) { return violation }
        }
        for (index, (node, cells)) in views.enumerated() {
            for (other, otherCells) in views[(index + 1)...] {
                let difference: String? = Oracle.difference(cells, otherCells) {
                    node.reads($0) && other.reads($0)
                }
                if let difference { return "\(node.name) and \(other.name): \(difference)" }
            }
        }
        return nil
    }
}
