// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshTesting
import Testing

@testable import MeshRules

/// Tests `CounterView`, which lets an increment skip the parts of a counter that no longer change.
///
/// A counter is stored as cells: records with a subtotal for each writer generation of a server. In
/// these tests, 2,048 earlier generations fill 32 cells of 64, and the current generation, 9000,
/// has a 33rd cell. A full cell that shares no generation or increment with another is *settled*.
/// The cache keeps a summary with the sum of the settled cells, so that a view has to examine only
/// the remaining, *active* cells.
@Suite struct CounterViewTests {
    private let own: NodeID = TestMesh.bytes(1, 1)
    private let other: NodeID = TestMesh.bytes(2, 2)
    private let writer = WriterGeneration(9000)
    private let name: KeyName
    private var live: [RecordVersion] = []
    private var cache = RuleCache()

    init() throws {
        name = KeyName(scope: RulesFixture.counters, key: try RecordKey("a"))
        live = (0..<32).map { (cell: UInt64) in
            version(of: own, generations: cell * 64..<cell * 64 + 64)
        }
        live.append(version(of: own, generations: 9000..<9001))
        cache.cacheSubtotal(name, live: live, writer: writer)
    }

    /// Returns a cell in which each generation has added 3, and has given the other server the
    /// right to subtract 1. By default, an increment's ID is the number of its generation.
    private func version(of node: NodeID, generations: Range<UInt64>, incrementID: UInt64? = nil)
        -> RecordVersion
    {
        let entries: [CounterCell.Entry] = generations.map { generation in
            var entry = CounterCell.Entry(generation: WriterGeneration(generation))
            (entry.count, entry.total) = (1, 3)
            entry.recent = [Increment(id: incrementID ?? generation, amount: 3)]
            entry.transfers = [.init(to: CounterCell.Transfer.shortID(of: other), amount: 1)]
            return entry
        }
        let record: Record = CounterCell(entries).record(name.key, stamp: HybridTime(1))
        return RecordVersion(
            dot: Dot(
                author: Author(
                    node: node, generation: WriterGeneration(generations.upperBound - 1)),
                sequence: 1),
            id: Blake2b.hash(record.encoded), record: record, merge: .counter)
    }

    /// Checks that a view gives the same results as reading every cell, and returns its number of
    /// active cells. `adding` is the ID of the increment, and is unused so far by default.
    private func check(_ live: [RecordVersion], _ cache: RuleCache, adding: UInt64 = .max) -> Int {
        let increment = Increment(id: adding, amount: 3)
        let view = CounterView(
            live, summary: cache.subtotal(of: name), writer: writer, adding: increment)
        #expect(view.value == live.counterValue)
        #expect(CounterRights(view.cells).holders == CounterRights(live.cellsByNode).holders)
        let grown: [CounterCell] = [view.active, live].map {
            .incremented(
                by: increment, of: Author(node: own, generation: writer),
                liveCells: $0.cellsWithAuthors)
        }
        #expect(grown[0] == grown[1])
        return view.active.count
    }

    @Test func `a new increment examines only the current cell`() {
        #expect(live.counterValue == 3 * 2049)
        #expect(check(live, cache) == 1)
    }

    @Test func `a retry of an increment in a settled cell examines all cells`() {
        // Generation 70, in the second cell, has already applied the increment with this ID.
        #expect(check(live, cache, adding: 70) == live.count)
    }

    @Test func `a summary is not used once a settled cell is removed or overlaps a new cell`() {
        // Each case is a set of cells, and how many of them stay active under a new summary. The
        // last two add a cell that repeats increment 70 or generation 70. Three cells are then
        // active: the new cell, the cell that it overlaps, and the current cell.
        let changes: [([RecordVersion], Int)] = [
            (Array(live.dropFirst()), 1),
            (live + [version(of: other, generations: 8000..<8001, incrementID: 70)], 3),
            (live + [version(of: own, generations: 70..<71, incrementID: 8000)], 3),
        ]
        for (changed, active) in changes {
            var cache: RuleCache = cache
            #expect(check(changed, cache) == changed.count)
            cache.cacheSubtotal(name, live: changed, writer: writer)
            #expect(check(changed, cache) == active)
        }
    }
}
