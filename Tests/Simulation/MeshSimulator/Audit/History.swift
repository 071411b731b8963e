// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshOracle
internal import MeshRules
internal import MeshStore

/// What clients did and saw, and which faults excuse a loss. The final audit checks against this.
final class History {
    /// An acknowledged request with an idempotency key, which a client may send again.
    struct Retriable {
        let prepared: ClientModel.Prepared
        let receipts: [Receipt]
    }

    var oracle = Oracle()
    var incidents: IncidentAudit = IncidentAudit()
    /// The bounded counter of each site.
    let stock: StockAudit
    /// The sites at which a fault may have lost or bypassed a fence, the marker that keeps a
    /// delayed attempt of a refused request from being applied.
    var unfencedSites: Set<String> = []
    /// The high-traffic counter of each site, which tests retries.
    var busyCounter = CounterLedger()
    /// Whether a trim of superseded records has relaxed the oracle.
    private(set) var hasTrimmed: Bool = false
    private var retriable: [Oracle.DiskID: [Retriable]] = [:]
    private var lossCounts: [Oracle.DiskID: Int] = [:]
    private var rolledBack: Set<Oracle.DiskID> = []
    /// How many superseded records each process had trimmed when it was last seen.
    private var trimCounts: [Oracle.DiskID: Int] = [:]
    private var heldWhenCorrupted: [Oracle.DiskID: Set<Oracle.WriteID>] = [:]
    /// For each fork of a server's logs, the frontiers up to which both branches agree.
    private var forks: [NodeID: [[LogName: UInt64]]] = [:]

    init(stock: StockAudit) { self.stock = stock }

    /// Whether any database has been corrupted. Its server may relay a log without the records that
    /// it cannot read, and the receiver then believes that its feed is complete. `Checkpoints`
    /// documents this limit.
    var hasCorruption: Bool { !heldWhenCorrupted.isEmpty }

    func record(_ request: Retriable, at node: SimulatedNode) {
        retriable[node.index, default: []].append(request)
    }

    /// The requests that a server must still recognise.
    func retriableRequests(at node: SimulatedNode) -> [Retriable] { retriable[node.index] ?? [] }

    /// Records that a server has shown these values. A corrupt one need not be able to keep them.
    func observe(_ cell: Oracle.Cell, shows values: [Oracle.WriteID], at node: SimulatedNode) {
        oracle.observe(cell, shows: values, on: node.index, isIntact: !node.isCorrupt)
    }

    /// Records that a disk may have lost every write except `kept`.
    func recordLoss(
        at node: SimulatedNode, keeping kept: Set<Oracle.WriteID> = [],
        because reason: Exemption = .lostDisk, fault: StockLedger.Fault = .silent
    ) {
        lossCounts[node.index, default: 0] += 1
        if reason != .corruption { rolledBack.insert(node.index) }
        retriable[node.index] = nil
        oracle.recordLoss(node.index, keeping: kept, because: reason)
        stock.record(fault, at: node)
        unfencedSites.insert(node.site)
    }

    func recordEmptyDisk(at node: SimulatedNode) {
        recordLoss(at: node, fault: .detectable)
        stock.discardDisk(node)
    }

    /// Call this once the fleet knows of the revocation.
    func recordRevocation(of node: SimulatedNode) {
        stock.discardDisk(node)
        unfencedSites.insert(node.site)
    }

    func recordFork(of node: SimulatedNode, after frontiers: [LogName: UInt64]) {
        forks[node.id, default: []].append(frontiers)
    }

    /// Whether this position of a log may have several records.
    func mayBeForked(_ sequence: UInt64, of log: LogName) -> Bool {
        forks[log.author.node, default: []].contains { sequence > $0[log, default: 0] }
    }

    func hasLostData(_ node: SimulatedNode) -> Bool { lossCount(of: node) > 0 }

    /// Whether a disk was ever wiped or rolled back, as opposed to corrupted.
    func wasRolledBack(_ node: SimulatedNode) -> Bool { rolledBack.contains(node.index) }

    func lossCount(of node: SimulatedNode) -> Int { lossCounts[node.index] ?? 0 }

    /// Tells the oracle if a server has trimmed superseded records since the last call.
    func recordTrims(at node: SimulatedNode) {
        let count: Int = node.store?.reader.statistics.counts.supersededTrimmed ?? 0
        let last: Int? = trimCounts.updateValue(count, forKey: node.index)
        guard count > 0, count != last else { return }
        hasTrimmed = true
        oracle.recordTrim(on: node.index, reads: node.reads)
    }

    /// Any write on the disk may have been hit, so all count as lost.
    func recordCorruption(at node: SimulatedNode) {
        heldWhenCorrupted[node.index, default: []].formUnion(oracle.held(on: node.index))
        recordLoss(at: node, because: .corruption)
    }

    /// Records that a client deletes an object while its server shows no value for this field.
    func recordDeletion(ofUnseen cell: Oracle.Cell, at node: SimulatedNode) {
        oracle.deleteUnseen(cell, among: heldWhenCorrupted[node.index] ?? [])
    }
}
