// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshOracle
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Runs one `Connector` per site, and has the oracle check their tables.
struct ConnectorDriver {
    private var connectors: [String: Connector] = [:]
    /// Separate from the simulation's, so that connectors do not change the rest of a run.
    private var random: SeededGenerator
    /// One second passes per page.
    private var clock = Duration.zero

    init(seed: UInt64) { random = SeededGenerator(seed: seed ^ 0xc0_ffee) }

    /// Lets the connector of the node's site read a few pages, if it is connected to this node.
    ///
    /// On one call in eight, the connector reconnects to this node first.
    mutating func poll(_ node: SimulatedNode, _ store: Store, model: ClientModel) throws {
        var connector = connectors.removeValue(forKey: node.site) ?? Connector()
        defer { connectors[node.site] = connector }
        if random.next() % 8 == 0 {
            try connector.connect(
                to: node, store, pageSize: 1 + Int(random.next() % 12), resets: false)
        }
        guard connector.isConnected(to: node) else { return }
        for _ in 0..<random.next() % 6 {
            clock += .seconds(1)
            if try !connector.readPage(at: clock, model: model) { return }
        }
    }

    /// Drains every connector once the mesh has converged. Returns what is wrong, if anything.
    mutating func check(_ nodes: [SimulatedNode], model: ClientModel, history: History) throws
        -> String?
    {
        for site in connectors.keys.sorted() {
            let running = nodes.filter { $0.site == site && $0.store != nil }
            guard var connector = connectors[site], let first = running.first else { continue }
            let node = running.first(where: connector.isConnected) ?? first
            guard let store = node.store else { continue }
            // The first round may end with an interruption, and the second with waiting scopes.
            for round in 0..<3 {
                // A relay can pass on a log without its corrupt records: see `FeedProgress`.
                let resets = history.hasCorruption && round == 0
                if resets || !connector.isConnected(to: node) {
                    try connector.connect(to: node, store, pageSize: 500, resets: resets)
                }
                clock += ScopeFollower.timeoutWhenEmpty
                while try connector.readPage(at: clock, model: model) {}
            }
            connectors[site] = connector
            let shown = try model.readAll(store).filter { node.reads($0.key.scope) }
                .mapValues { Array(Set($0)) }
            let cells = try connector.cells(comparedWith: shown, at: store)
            let name = "the connector of \(site)"
            history.oracle.recordResync(name, cells.filter { node.reads($0.key.scope) })
            if let violation = history.oracle.check(consumer: name, shown) {
                return "\(node.name): \(violation)"
            }
        }
        return nil
    }
}
