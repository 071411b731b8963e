// SPDX-License-Identifier: Apache-2.0

import MeshOracle
import Testing

/// Tests the checker that detects overselling of a bounded counter.
///
/// Disk 0 is the centre. Disk 1 is a shop's server, which starts each test having received two
/// items (increment 1) and sold both (increments 2 and 3).
///
/// `observe` tells the checker which increments a disk holds. `check` takes the counter's final
/// value and returns a violation or nil. An increment is *exempt* if a disk fault excuses it.
@Suite("The stock ledger") struct StockLedgerTests {
    private var ledger: StockLedger = StockLedger()

    init() {
        _ = add(2, as: 1, to: [])
        _ = add(-1, as: 2, to: [1])
        _ = add(-1, as: 3, to: [1, 2])
    }

    /// Applies an increment on disk 1, which already has the increments `held`. Returns the
    /// violation, if any.
    private mutating func add(_ amount: Int64, as id: UInt64, to held: Set<UInt64>) -> String? {
        ledger.request(id, amount: amount)
        ledger.respond(to: id, isApplied: true)
        return ledger.observe(held.union([id]), on: 1)
    }

    @Test(arguments: [StockLedger.Fault.detectable, .silent])
    mutating func `allows selling an item twice only after an undetectable disk fault`(
        fault: StockLedger.Fault
    ) {
        // The centre has both sales. The shop's disk then loses them, and the shop sells again.
        ledger.observe([1, 2, 3], on: 0)
        ledger.observe([1], on: 1, after: fault)
        let resale: String? = add(-1, as: 4, to: [1])
        #expect((resale == nil) == (fault == .silent))
        #expect(ledger.exemptCount == (fault == .silent ? 1 : 0))
        let afterCatchUp: String? = add(-1, as: 5, to: [1, 2, 3, 4])
        #expect(afterCatchUp != nil)
    }

    @Test mutating func `exempts only the sale that was lost`() {
        // Only the first sale reaches the centre before the shop's disk is wiped.
        ledger.observe([1, 2], on: 0)
        ledger.observe([], on: 1, after: .detectable)
        #expect(ledger.exemptCount == 1 && ledger.check(1) == nil && ledger.check(2) != nil)
        let resales: [String?] = [add(-1, as: 4, to: [1, 2]), add(-1, as: 5, to: [1, 2, 4])]
        #expect(resales == [nil, "sold 1 that were not there"])
    }

    @Test mutating func `reports sales that are lost without a fault`() {
        ledger.observe([1], on: 1)
        #expect(ledger.exemptCount == 0 && ledger.check(2) != nil)
    }

    @Test mutating func `reports a resale while a neighbour has the only copy of the sale`() {
        ledger.observe([1], on: 0)
        ledger.observe([1, 2, 3], on: 2)
        ledger.observe([1], on: 1, after: .detectable)
        let resale: String? = add(-1, as: 4, to: [1])
        #expect(resale != nil && ledger.exemptCount == 0)
    }
}
