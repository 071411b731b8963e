// SPDX-License-Identifier: Apache-2.0

import MeshCrypto
import MeshOracle
import Testing

@testable import MeshSimulator

/// Tests the simulator's oracle, which checks that no acknowledged write is lost or resurrected.
///
/// Some faults make that impossible, so the oracle exempts the affected writes and counts them by
/// reason. Exempting too many would hide bugs. The tests write one key, on numbered server disks.
@Suite("The oracle's exemptions") struct ExemptionTests {
    private let cell = Oracle.Cell(scope: "notes", key: "k")
    private var oracle = Oracle()

    /// Records an acknowledged write that replaces the writes `saw`, and returns its ID.
    @discardableResult
    private mutating func put(on disk: Oracle.DiskID, over saw: [Oracle.WriteID] = []) -> Int {
        let id = oracle.write(cell, .register, isDeletion: false, saw: saw, on: disk)
        oracle.acknowledge(id)
        return id
    }

    /// Whether a converged server may return exactly these writes for the key.
    private func accepts(_ values: [Oracle.WriteID]) -> Bool {
        oracle.check([cell: values], reads: { _ in true }) == nil
    }

    @Test mutating func `do not cover a write that another disk still holds`() {
        let id = put(on: 0)
        oracle.observe(cell, shows: [id], on: 1)
        oracle.recordLoss(0)
        #expect(oracle.exemptions.isEmpty && !accepts([]))
    }

    @Test(arguments: [Exemption.lostDisk, .corruption])
    mutating func `count a write once when its only copy is lost`(reason: Exemption) {
        let id = put(on: 0)
        oracle.recordLoss(0, because: reason)
        oracle.revoke([0], witness: [cell: [id]])
        #expect(oracle.exemptions == [reason: 1] && accepts([]) && accepts([id]))
    }

    @Test mutating func `count the value that a lost write replaced`() {
        let old = put(on: 0)
        put(on: 1, over: [old])
        #expect(oracle.exemptions.isEmpty && !accepts([old]))
        oracle.recordLoss(1)
        #expect(oracle.exemptions == [.lostDisk: 1, .uncertainSuccessor: 1] && accepts([old]))
    }

    @Test mutating func `count only the writes that a revocation cuts off`() {
        let kept = put(on: 0)
        oracle.observe(cell, shows: [kept], on: 1)
        put(on: 2)
        // The revoking server (the witness) has received only the first write.
        oracle.revoke([0, 2], witness: [cell: [kept]])
        #expect(oracle.exemptions == [.revocation: 1] && accepts([kept]) && !accepts([]))
    }

    @Test(arguments: [false, true])
    mutating func `cover what a revoked server overwrote only after a trim at a holder`(
        holdsScope: Bool
    ) {
        let old = put(on: 0)
        put(on: 1, over: [old])
        oracle.recordTrim(on: 2) { _ in holdsScope }
        oracle.revoke([1], witness: [cell: [old]])
        #expect(accepts([old]) && accepts([]) == holdsScope)
    }

    @Test mutating func `count both branches of a fork`() {
        put(on: 0)
        oracle.recordFork([0], keeping: [])
        put(on: 0)
        #expect(oracle.exemptions == [.fork: 2] && accepts([]))
    }

    @Test mutating func `count a retried write that another site replaces`() {
        let old = put(on: 0)
        oracle.recordRetry(old, saw: [], on: 1, site: [0, 1])
        let new = put(on: 2, over: [old])
        // The retry may have made a second copy of `old`, which the other site had not seen.
        #expect(oracle.exemptions == [.retry: 1] && accepts([old, new]))
    }

    @Test mutating func `cover what only one attempt of a batch replaced, but not its result`() {
        let old = put(on: 0)
        let first = put(on: 0, over: [old])
        let last = put(on: 0, over: [first])
        // A feed consumer reads the second server before that server responds to the retry.
        oracle.observe(cell, shows: [last], on: 1)
        for id in [first, last] {
            oracle.recordRetry(id, in: [first, last], saw: [], on: 1, site: [0, 1])
            oracle.acknowledge(id, on: 1)
        }
        #expect(accepts([last]) && accepts([old, last]))
        #expect(!accepts([]) && !accepts([old]) && !accepts([first, last]))
    }

    @Test mutating func `cover a retry at a revoked server until the first server acknowledges`() {
        let old = put(on: 0)
        oracle.observe(cell, shows: [old], on: 1)
        oracle.revoke([1], witness: [cell: [old]])
        let new = oracle.write(cell, .register, isDeletion: false, saw: [old], on: 0)
        oracle.recordRetry(new, saw: [old], on: 1, site: [0, 1])
        oracle.acknowledge(new, on: 1)
        #expect(accepts([old]) && accepts([new]))
        oracle.acknowledge(new)
        #expect(!accepts([old]) && accepts([new]))
    }

    @Test mutating func `count only acknowledged writes to a key that a Byzantine server wrote`() {
        put(on: 0)
        _ = oracle.write(cell, .register, isDeletion: false, saw: [], on: 0)
        oracle.markByzantine(cell)
        #expect(oracle.exemptions == [.byzantine: 1] && accepts([]))
    }

    @Test(arguments: [("kill", false), ("wipe", true)])
    func `are in the report of a run`(fault: String, losesDisk: Bool) throws {
        try Sodium.start()
        // A site's only server loses its WAN link, accepts three writes and four increments
        // (`rush`), and then either crashes or loses its disk.
        let text = """
            sites 1 servers 1
            at 4s wan cut s1
            at 5s write s1-1 orders 3
            at 5s rush s1-1 4
            at 6s \(fault) s1-1
            """
        let report = Simulation(try Scenario(name: "loss", text: text + "\nend 7s"), seed: 1).run()
        #expect(report.failure == nil && report.acknowledged >= 3 && report.increments == 4)
        #expect(report.exemptions == (losesDisk ? [.lostDisk: report.acknowledged] : [:]))
        #expect(report.exemptIncrements == (losesDisk ? 4 : 0))
    }
}
