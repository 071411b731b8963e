// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshTesting
import Testing

@testable import MeshRules

/// Uses a counter that one server has incremented in each of 2,048 writer generations. That leaves
/// 32 full cells (records of subtotals), which are *settled*: a view replaces them with their sum.
@Suite struct CounterViewTests {
    private let own: NodeID = TestMesh.bytes(1, 1)
    private let other: NodeID = TestMesh.bytes(2, 2)
    private let writer = WriterGeneration(9000)
    private let name: KeyName
    private var live: [HeldVersion] = []
    private var cache = RuleCache()

    init() throws {
        name = KeyName(scope: RulesFixture.counters, key: try RecordKey("a"))
        live = (0..<32).map { (cell: UInt64) in
            version(of: own, generations: cell * 64..<cell * 64 + 64)
        }
        live.append(version(of: own, generations: 9000..<9001))
        cache.summarize(name, live: live, writer: writer)
    }

    /// Each generation has added 3, and given the other server 1 of it.
    private func version(of node: NodeID, generations: Range<UInt64>, incrementID: UInt64? = nil)
        -> HeldVersion
    {
        let entries: [CounterCell.Entry] = generations.map { generation in
            var entry = CounterCell.Entry(generation: WriterGeneration(generation))
            (entry.count, entry.total) = (1, 3)
            entry.recent = [Increment(id: incrementID ?? generation, amount: 3)]
            entry.transfers = [.init(to: CounterCell.Transfer.shortID(of: other), amount: 1)]
            return entry
        }
        let record: Record = CounterCell(entries).record(name.key, stamp: HybridTime(1))
        return HeldVersion(
            dot: Dot(
                author: Author(
                    node: node, generation: WriterGeneration(generations.upperBound - 1)),
                sequence: 1),
            id: Blake2b.hash(record.encoded), record: record, merge: .counter)
    }

    /// Compares a view with all cells, and returns how many versions it has left active.
    private func check(_ live: [HeldVersion], _ cache: RuleCache, adding: UInt64 = .max) -> Int {
        let increment = Increment(id: adding, amount: 3)
        let view = CounterView(
            live, summary: cache.summary(of: name), writer: writer, adding: increment)
        #expect(view.value == live.counterValue)
        #expect(CounterRights(view.cells).holders == CounterRights(live.cellsByNode).holders)
        let grown: [CounterCell] = [view.active, live].map {
            .incremented(
                by: increment, of: Author(node: own, generation: writer), beside: $0.writtenCells)
        }
        #expect(grown[0] == grown[1])
        return view.active.count
    }

    @Test func `a new increment examines only the current cell`() {
        #expect(live.counterValue == 3 * 2049)
        #expect(check(live, cache) == 1)
    }

    @Test func `a retry finds the settled cell that lists it`() {
        #expect(check(live, cache, adding: 70) == live.count)
    }

    @Test func `a summary is not used once a settled cell is removed or referred to`() {
        // Each case is a set of cells, and how many of them stay active under a new summary.
        let changes: [([HeldVersion], Int)] = [
            (Array(live.dropFirst()), 1),
            (live + [version(of: other, generations: 8000..<8001, incrementID: 70)], 3),
            (live + [version(of: own, generations: 70..<71, incrementID: 8000)], 3),
        ]
        for (changed, active) in changes {
            var cache: RuleCache = cache
            #expect(check(changed, cache) == changed.count)
            cache.summarize(name, live: changed, writer: writer)
            #expect(check(changed, cache) == active)
        }
    }
}
