// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import MeshBridgeCore

@Suite struct SharedStreamTests {
    private typealias Position = ReplicationCheckpoint.Position

    private let start: Position = Position(server: "s", slot: "n", version: "v", snapshot: 10)
    private let slot: ReplicationSlot = ReplicationSlot(confirmed: 5, end: 1000)

    @Test func `a snapshot's transactions are recognized across an ID wraparound`() {
        let view = SnapshotView(xmax: 5, inProgress: [.max], end: 100, marker: 0)
        let ids: [UInt32] = [.max - 1, .max, 4, 5]
        #expect(ids.filter { view.includes(transaction: $0, commit: 99) } == [.max - 1, 4])
        #expect(!view.includes(transaction: 4, commit: 100))
    }

    @Test func `a barrier waits for two groups of writers, and not for later ones`() {
        var barrier = WriterBarrier(version: "v", relations: [])
        let writers: [Set<String>] = [["a"], ["a", "b"], ["b"], ["b", "c"], ["c", "d"], ["d"]]
        let results: [LSN?] = zip(1..., writers).map { barrier.observe(walEnd: $0, writers: $1) }
        #expect(results == [nil, nil, nil, nil, nil, 4])
    }

    @Test func `a restarted stream repeats no change`() throws {
        var cursor = try ReplicationCursor(start, slot: slot, slotName: "n", server: "s")
        #expect(!cursor.needs(transaction: 1, commit: 9))
        try cursor.begin(commit: 20, time: 1)
        #expect(try cursor.admitChange())
        cursor.rewind()
        #expect(!cursor.isInTransaction && cursor.needs(transaction: 2, commit: 20))
        try cursor.begin(commit: 20, time: 1)
        #expect(try [cursor.admitChange(), cursor.admitChange()] == [false, true])
    }

    @Test func `the slot follows the slowest configured source, and never moves back`() {
        var holds = SlotHolds()
        holds.sources = ["a", "b", "c"]
        holds["a"] = .from(30)
        holds["b"] = .from(20)
        #expect(holds.advance(from: 5) == 5)
        holds["c"] = .released
        #expect(holds.advance(from: 5) == 20)
        #expect(holds.view(of: slot, for: "c") == nil)
        holds.sources.remove("b")
        #expect(holds.advance(from: 5) == 30)
        holds.sources.insert("b")
        #expect(holds.advance(from: 5) == 30)
        #expect(holds.view(of: slot, for: "b")?.confirmed == 30)
    }

    @Test func `a backlog gets as much time as rereading took before the next restart`() {
        var progress = StreamProgress(start: 10, newest: 500, walEnd: 1000)
        #expect(!progress.mayRestart(age: .seconds(59)))
        progress.reach(501, age: .seconds(60))
        #expect([62, 121].map { progress.mayRestart(age: .seconds($0)) } == [false, true])
        progress.reach(1000, age: .seconds(62))
        #expect(progress.mayRestart(age: .seconds(62)))
    }

    @Test func `a slot is replaced once it retains much WAL that no source needs`() {
        let large = ReplicationSlot(confirmed: 5, end: 1000, retainedBytes: 995)
        var holds = SlotHolds()
        holds.sources = ["a"]
        #expect(holds.isWorthKeeping(large, unusedBytesMax: 100))
        holds["a"] = .released
        #expect(holds.isWorthKeeping(slot, unusedBytesMax: 100))
        #expect(!holds.isWorthKeeping(large, unusedBytesMax: 100))
    }

    @Test func `an absent source holds only a slot from which it can continue`() {
        let ahead = ReplicationSlot(confirmed: 11, end: 1000)
        #expect(SlotHolds.Hold(start, slot: slot, name: "n", server: "s") == .pinned)
        #expect(SlotHolds.Hold(start, slot: ahead, name: "n", server: "s") == .released)
        #expect(SlotHolds.Hold(start, slot: slot, name: "other", server: "s") == .released)
        #expect(SlotHolds.Hold(start, slot: slot, name: "n", server: "other") == .released)
    }

    @Test(arguments: [[0], [49], [7, 31], Array(0..<50)])
    func `only the publications that cannot be decoded need a snapshot`(broken: [Int]) {
        let culprits: Set<String> = Set(broken.map { "\($0)" })
        var positions: [String: LSN] = Dictionary(
            uniqueKeysWithValues: (0..<50).map { ("\($0)", 1) })
        func reader(_ name: String) -> StreamPlan.Reader {
            StreamPlan.Reader(source: name, publication: name, position: positions[name] ?? 0)
        }
        var plan = StreamPlan()
        var snapshots: Set<String> = []
        for _ in 0..<min(60, 20 * broken.count) where positions.values.contains(1) {
            let group: [StreamPlan.Reader] = plan.select(from: positions.keys.map(reader))
            let names: [String] = group.map(\.source)
            if culprits.isDisjoint(with: names) {
                for name in names { positions[name] = 9 }
                _ = plan.endsTurn(of: names.map(reader))
            } else {
                snapshots.formUnion(plan.fail(group, publicationCount: group.count, walEnd: 9))
                for name in snapshots { positions[name] = 9 }
            }
        }
        #expect(snapshots == culprits && !positions.values.contains(1))
        #expect(plan.select(from: positions.keys.map(reader)).count == 50)
    }

    @Test(arguments: [1, 50, 500])
    func `idle tables store one checkpoint a second between them`(tables: Int) {
        let pacing = SourcePacing(tables: tables)
        var later: Position = start
        later.confirmed += 1 << 40
        #expect(!pacing.shouldStore(later, over: start, age: .seconds(tables) * 0.99))
        #expect(pacing.shouldStore(later, over: start, age: .seconds(tables)))
        #expect(!pacing.shouldStore(start, over: start, age: .seconds(3600)))
    }
}
