// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshOracle
internal import MeshRules
internal import MeshStore

/// The consumers of the change feeds: one that stays with each server, and for each site one that
/// roams between servers and one connector.
final class FeedConsumers {
    /// A consumer that stays with one machine, across its processes.
    private struct PinnedConsumer {
        var position: FeedPosition = .beginning
        var epoch: [UInt8] = []
        var isConnected: Bool = true
    }

    private let log: RunLog
    private let servers: Servers
    private let history: History
    private let model: ClientModel
    /// By machine.
    private var pinned: [Int: PinnedConsumer] = [:]
    /// By site.
    private var roaming: [String: RoamingConsumer] = [:]
    private var connectors: ConnectorDriver
    /// Separate from the scheduler's, so that roaming does not change the rest of a run.
    private var random: SeededGenerator

    init(seed: UInt64, log: RunLog, servers: Servers, history: History, model: ClientModel) {
        (self.log, self.servers, self.history, self.model) = (log, servers, history, model)
        connectors = ConnectorDriver(seed: seed)
        random = SeededGenerator(seed: ~seed)
    }

    func isConnected(to node: SimulatedNode) -> Bool { pinned[node.index]?.isConnected ?? true }

    func disconnect(from node: SimulatedNode) {
        pinned[node.index, default: PinnedConsumer()].isConnected = false
    }

    func connect(to node: SimulatedNode) { read(from: node) }

    func feedChanged(at node: SimulatedNode) { if isConnected(to: node) { read(from: node) } }

    private func read(from node: SimulatedNode) {
        guard let store = node.store, log.failure == nil else { return }
        do {
            try advance(&pinned[node.index, default: PinnedConsumer()], at: node, store: store)
            if try roam(to: node, store: store, moves: random.next() % 8 == 0) {
                log.mark(.wandered)
            }
            try connectors.poll(node, store, model: model)
        } catch { servers.storeFailed(at: node, with: error) }
    }

    /// Reads the feed to its end, and fetches each key that it names.
    private func advance(_ consumer: inout PinnedConsumer, at node: SimulatedNode, store: Store)
        throws
    {
        let isReconnecting: Bool = !consumer.isConnected
        if consumer.epoch != store.reader.epoch || isReconnecting {
            consumer.isConnected = true
            let resumed: FeedPosition? =
                consumer.epoch.isEmpty || !store.reader.horizons(past: consumer.position).isEmpty
                ? nil : try store.reader.resume(consumer.position, of: consumer.epoch)
            consumer.epoch = store.reader.epoch
            consumer.position = resumed ?? store.reader.lastPosition
            if resumed == nil { return try resync(at: node, store: store) }
        }
        var hasSiblings: Bool = false
        while true {
            let (changes, position) = try store.reader.changes(after: consumer.position, limit: 500)
            for change in changes where !change.scope.namespace.hasPrefix("_") {
                let state: KeyState? = try store.reader.get(change.key, in: change.scope)
                for (cell, values) in model.visibleWrites(state, of: change.key, in: change.scope) {
                    if values.count > 1, change.scope.namespace != "stock" { hasSiblings = true }
                    history.observe(cell, shows: values, at: node)
                    history.oracle.recordFeedEvent(node.name, cell, shows: values)
                }
            }
            guard position > consumer.position else { break }
            consumer.position = position
        }
        if hasSiblings { log.mark(.siblings) }
        if isReconnecting { log.mark(.feedResumed) }
    }

    private func resync(at node: SimulatedNode, store: Store) throws {
        let cells = try model.readAll(store)
        for (cell, values) in cells.sorted(by: { $0.key < $1.key }) {
            history.observe(cell, shows: values, at: node)
        }
        history.oracle.recordResync(node.name, cells)
        if cells.values.contains(where: { $0.count > 1 }) { log.mark(.siblings) }
        log.mark(.feedAnew)
    }

    private func roam(to node: SimulatedNode, store: Store, moves: Bool) throws -> Bool {
        try roaming[node.site, default: RoamingConsumer(site: node.site)]
            .read(from: node, store: store, moves: moves, model: model, history: history)
    }

    // MARK: Checking

    /// Returns how a roaming consumer's view differs from a converged server's, or nil.
    func checkRoaming(at nodes: [SimulatedNode]) throws -> String? {
        for (site, consumer) in roaming.sorted(by: { $0.key < $1.key }) {
            let running: [SimulatedNode] = nodes.filter { $0.site == site && $0.store != nil }
            guard let node = running.first(where: consumer.isConnected) ?? running.first,
                let store = node.store
            else { continue }
            _ = try roam(to: node, store: store, moves: true)
            let cells = try model.readAll(store).filter { node.reads($0.key.scope) }
            if let violation = history.oracle.check(consumer: consumer.name, cells) {
                return "\(node.name): \(violation)"
            }
        }
        return nil
    }

    /// Returns how a connector's table differs from a converged server's records, or nil.
    func checkConnectors(at nodes: [SimulatedNode]) throws -> String? {
        try connectors.check(nodes, model: model, history: history)
    }
}
