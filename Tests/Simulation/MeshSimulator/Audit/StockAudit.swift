// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Tells each site's `StockLedger` which increments of its bounded counter are on which disk.
final class StockAudit {
    static let key: String = "seat"

    var ledgers: [String: StockLedger] = [:]
    private let log: RunLog
    private let fleet: Fleet
    /// The latest fault of each disk.
    private var faults: [Oracle.DiskID: StockLedger.Fault] = [:]
    /// The increments of each log by number, because a counter's record lists only the latest.
    private var numbered: [LogName: [UInt64: StockLedger.ID]] = [:]
    private var lastRead: [Oracle.DiskID: (process: Int, transactions: Int)] = [:]

    init(log: RunLog, fleet: Fleet) {
        self.log = log
        self.fleet = fleet
    }

    static func scope(of site: String) -> Scope {
        Scope(namespace: CounterClients.namespace, audience: .site(site))
    }

    /// The next read of the disk shows what the fault has removed.
    func record(_ fault: StockLedger.Fault, at node: SimulatedNode) { faults[node.index] = fault }

    /// Records that no other server will get anything from this disk.
    func discardDisk(_ node: SimulatedNode) {
        for site in ledgers.keys.sorted() { report([], of: site, at: node) }
    }

    /// Reads a running server's counters, unless its store is unchanged.
    func read(_ node: SimulatedNode) {
        guard let store = node.store else { return }
        if let last = lastRead[node.index], last == (node.process, store.reader.transactionCount) {
            return
        }
        lastRead[node.index] = (node.process, store.reader.transactionCount)
        for site in ledgers.keys.sorted() where [site, "centre"].contains(node.site) {
            let ids: Set<StockLedger.ID>? = node.readStore(reportingTo: log) {
                try increments(in: Self.scope(of: site), of: $0)
            }
            if let ids { report(ids, of: site, at: node) }
        }
        // A read that finds corruption starts a transaction.
        store.writer.waitUntilIdle()
    }

    private func increments(in scope: Scope, of store: Store) throws -> Set<StockLedger.ID> {
        var ids: Set<StockLedger.ID> = []
        for (node, cell) in try store.reader.get(RecordKey(Self.key), in: scope)?.cells ?? [] {
            for entry in cell.entries {
                let name = LogName(
                    scope: scope, author: Author(node: node, generation: entry.generation))
                let unlisted: UInt64 = entry.count - UInt64(entry.recent.count)
                for (number, increment) in zip(unlisted..., entry.recent) {
                    numbered[name, default: [:]][number] = increment.id
                }
                ids.formUnion((numbered[name] ?? [:]).filter { $0.key < entry.count }.values)
            }
        }
        return ids
    }

    private func report(_ ids: Set<StockLedger.ID>, of site: String, at node: SimulatedNode) {
        guard var ledger = ledgers.removeValue(forKey: site) else { return }
        ledger.revoked = Set(fleet.nodes.filter(fleet.isRevoked).map(\.index))
        ledger.duplicates = Set(
            fleet.nodes.filter { $0.isClone && !$0.isRetired }.flatMap(fleet.disks(of:)))
        if let violation = ledger.observe(ids, on: node.index, after: faults[node.index]) {
            log.fail("\(node.name) \(violation)")
        }
        ledgers[site] = ledger
    }
}
