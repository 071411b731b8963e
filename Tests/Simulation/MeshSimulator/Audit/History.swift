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
    private var retriable: [Oracle.DiskID: [Retriable]] = [:]
    private var disksWithLoss: Set<Oracle.DiskID> = []
    private var heldWhenCorrupted: [Oracle.DiskID: Set<Oracle.WriteID>] = [:]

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
        disksWithLoss.insert(node.index)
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

    func hasLostData(_ node: SimulatedNode) -> Bool { disksWithLoss.contains(node.index) }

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
