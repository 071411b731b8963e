// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshTesting
import Testing

/// A cell is a record of what one server has added to a counter, and the counter is the sum of all
/// cells. Each cell lists the IDs of its 64 latest increments, so that a retry which two servers
/// applied counts once. An older ID stays listed (*pinned*) if another cell lists it too.
///
/// A cell has an entry for each writer generation: a period in which the server appends to one log.
/// In a fork, two copies of a server write in the same generation. The losing copy's cell is then
/// rewritten in a new generation, so that its increments still count.
@Suite struct `The cells of a counter` {
    /// A server with its cell, and the amounts that it has applied by increment ID.
    private struct Server {
        let node: NodeID
        var generation: WriterGeneration
        var cell: CounterCell?
        var applied: [UInt64: Int64] = [:]

        init(_ number: UInt8) {
            node = TestMesh.bytes(number, number)
            generation = WriterGeneration(UInt64(number) << 32)
        }

        var author: Author { Author(node: node, generation: generation) }
        var cells: [CounterCell.WithAuthor] { cell.map { [.init(author, $0)] } ?? [] }

        /// `add(7, 5)` adds 5 under the increment ID 7. `others` are the cells received from peers.
        mutating func add(
            _ id: UInt64, _ amount: Int64, seeing others: [CounterCell.WithAuthor] = []
        ) {
            cell = .incremented(
                by: Increment(id: id, amount: amount), of: author, liveCells: cells + others)
            applied[id] = amount
        }
    }

    private func value(_ servers: [Server]) -> Int64 {
        CounterSum(servers.compactMap { server in server.cell.map { (server.node, $0) } }).value
    }

    @Test(.enabled(if: runsSlowTests))
    func `count each increment once, however many servers applied it`() {
        for seed in 0..<60 {
            var generator = SeededGenerator(seed: UInt64(seed))
            var servers = (1...3).map { Server(UInt8($0)) }
            var amountsByID: [UInt64: Int64] = [:]
            for step in 0..<300 {
                let index = Int(generator.next() % 3)
                if generator.next() % 40 == 0 {
                    servers[index].generation = WriterGeneration(
                        servers[index].generation.value + 1)
                }
                let isRetry = generator.next() % 9 == 0
                let id = isRetry ? UInt64(max(0, step - 3)) : UInt64(step)
                let amount = amountsByID[id] ?? Int64(generator.next() % 2000) - 1001
                guard amount != 0, servers[index].applied[id] == nil else { continue }
                amountsByID[id] = amount
                let others = servers.indices.filter { $0 != index }
                    .flatMap { servers[$0].cells }
                servers[index].add(id, amount, seeing: others)
                #expect(
                    value(servers) == amountsByID.values.reduce(0, +), "seed \(seed), step \(step)")
                #expect(value(servers.reversed()) == value(servers))
            }
            for server in servers {
                guard let cell = server.cell else { continue }
                #expect((try? CounterCell(decoding: cell.encoded)) == cell)
            }
        }
    }

    @Test func `keep listing a known duplicate after many later increments`() {
        var (one, other) = (Server(1), Server(2))
        one.add(7, 5)
        other.add(7, 5)
        for id in 100..<400 {
            one.add(UInt64(id), 1, seeing: other.cells)
        }
        for id in 1000..<1400 {
            other.add(UInt64(id), 1, seeing: one.cells)
        }
        #expect(value([one, other]) == 5 + 300 + 400)
    }

    @Test func `count a duplicate twice if it left the recent list before they synced`() {
        var (one, other) = (Server(1), Server(2))
        one.add(7, 5)
        other.add(7, 5)
        for id in 100..<163 { one.add(UInt64(id), 1) }
        // ID 7 is still among the 64 latest increments of `one`, so the 5 counts once.
        #expect(value([one, other]) == 5 + 63)
        // One more increment pushes ID 7 off the list, and the 5 counts twice. The article
        // `CounterFormat` documents this limit.
        one.add(163, 1)
        #expect(value([one, other]) == 10 + 64)
    }

    @Test func `drop the increment IDs of the oldest generation first`() {
        var one = Server(1)
        for id in 0..<63 { one.add(UInt64(id), 1) }
        one.generation = WriterGeneration(50)
        one.add(63, 1)
        one.generation = WriterGeneration(60)
        for id in 64..<70 { one.add(UInt64(id), 1) }
        // Only 64 of the 70 IDs fit, so the first generation loses 6 of its 63.
        #expect(one.cell?.entries.map(\.recent.count) == [57, 1, 6])
    }

    @Test func `are rewritten after losing a fork unless all their increments are live`() throws {
        var first = Server(1)
        for id in 0..<98 { first.add(UInt64(id), 1) }
        var (other, original) = (first, first)
        for id in [1000, 1001] { other.add(UInt64(id), 1) }
        original.add(2000, 1)
        let earlierCell = try #require(original.cell)
        original.add(2001, 1)
        let (winner, losingCell) = (try #require(other.cell), try #require(original.cell))
        // `earlierCell` lacks the increment 2001, so it cannot stand in for the losing cell.
        #expect(
            losingCell.rewritten(unlessIn: [winner, earlierCell], in: WriterGeneration(7)) != nil)
        #expect(
            losingCell.rewritten(
                unlessIn: [winner, earlierCell, losingCell], in: WriterGeneration(7)) == nil)
    }

    @Test func `keep listing an increment that two generations of a server applied`() {
        var original = Server(1)
        for id in 0..<80 { original.add(UInt64(id), 1) }
        var next = original
        next.generation = WriterGeneration(99)
        original.add(777, 1000)
        next.add(777, 1000)
        next.cell = .incremented(
            by: Increment(id: 778, amount: 1), of: next.author,
            liveCells: next.cells + original.cells)
        for id in 1000..<1200 { next.add(UInt64(id), 1) }
        #expect(value([next]) == 80 + 1000 + 1 + 200)
    }

    @Test func `keep a real duplicate listed when a hostile node fakes many others`() {
        var (one, other, hostile) = (Server(1), Server(2), Server(3))
        one.add(7, 5)
        other.add(7, 5)
        // The hostile node copies every ID of `one`, so that each looks like a duplicate to pin.
        for id in 100..<500 {
            var entry = CounterCell.Entry(generation: hostile.generation)
            entry.recent = one.cell?.entries.last?.recent ?? []
            entry.count = UInt64(entry.recent.count)
            hostile.cell = CounterCell([entry])
            one.add(UInt64(id), 1, seeing: other.cells + hostile.cells)
        }
        #expect(one.cell?.entries.last?.pinned.count == CounterSpecification.pinnedMax)
        #expect(value([one, other]) == 5 + 400)
    }

    @Test func `ignore an entry for the current generation that another one wrote`() throws {
        var one = Server(1)
        for id in 0..<5 { one.add(UInt64(id), 10) }
        var (forged, own) = (
            CounterCell.Entry(generation: one.generation),
            CounterCell.Entry(generation: WriterGeneration(8))
        )
        (forged.count, own.count) = (Dot.sequenceMax, 1)
        let copy = Author(node: one.node, generation: WriterGeneration(8))
        one.add(50, 10, seeing: [.init(copy, CounterCell([forged, own]))])
        // The total is the server's own six increments of 10. The forged entry has no effect.
        #expect(one.cell?.entries.last?.total == 60)
        let cell = try #require(one.cell)
        #expect(try CounterCell(decoding: cell.encoded) == cell)
    }

    @Test func `count the increments from before and after a restore, and merge on the next write`()
        throws
    {
        var original = Server(1)
        for id in 0..<5 { original.add(UInt64(id), 10) }
        // `restored` is the same server, restored from a backup that was taken at this point.
        var restored = original
        restored.generation = WriterGeneration(99)
        for id in 5..<9 { original.add(UInt64(id), 10) }
        for id in 20..<23 { restored.add(UInt64(id), 1) }
        // Both cells include the first 5 × 10. `original` adds 4 × 10, and `restored` adds 3 × 1.
        #expect(value([original, restored]) == 93)
        let (originalCell, restoredCell) = (
            try #require(original.cell), try #require(restored.cell)
        )
        #expect(!originalCell.includes(restoredCell) && !restoredCell.includes(originalCell))
        let joined = CounterCell.incremented(
            by: Increment(id: 50, amount: 100), of: restored.author,
            liveCells: original.cells + restored.cells)
        #expect(joined.includes(originalCell) && joined.includes(restoredCell))
        restored.cell = joined
        #expect(value([restored]) == 193)
    }

    @Test func `stay bounded in size however often the server restarts`() {
        var server = Server(1)
        var live: [CounterCell.WithAuthor] = []
        for start in 0..<500 {
            server.generation = WriterGeneration(UInt64(start) << 20 + 7)
            for index in 0..<3 {
                let decrement = Increment(id: UInt64(start * 3 + index), amount: -1)
                let cell = CounterCell.incremented(
                    by: decrement, of: server.author, liveCells: live)
                #expect(cell.entries.count <= CounterTuning.generationsMax)
                #expect(cell.encoded.count < 2500)
                live = live.filter { !cell.includes($0.cell) } + [.init(server.author, cell)]
            }
        }
        // A cell holds 64 generations, so 500 starts need 8 cells. Each start subtracts 3.
        #expect(live.count == 8)
        #expect(CounterSum(live.map { ($0.author.node, $0.cell) }).value == -1500)
    }

    @Test func `count both branches of a fork, of which neither supersedes the other`() throws {
        var one = Server(1)
        for id in 0..<5 { one.add(UInt64(id), 10) }
        var other = one
        for id in 5..<9 { one.add(UInt64(id), 10) }
        for id in 20..<26 { other.add(UInt64(id), 1) }
        // Both branches apply the same retried request.
        one.add(77, 1000)
        other.add(77, 1000)
        // The common 5 × 10, the branches' 4 × 10 and 6 × 1, and the retried 1000 once.
        #expect(value([one, other]) == 1096)
        let (mine, theirs) = (try #require(one.cell), try #require(other.cell))
        #expect(!mine.includes(theirs) && !theirs.includes(mine))
        guard let rewritten = mine.rewritten(unlessIn: [theirs], in: WriterGeneration(500)) else {
            Issue.record("the cell was not rewritten")
            return
        }
        #expect((try? CounterCell(decoding: rewritten.encoded)) == rewritten)
        // Rewriting the cell more than once does not change the value.
        for generation in [600, 700] {
            let twice = mine.rewritten(unlessIn: [theirs], in: WriterGeneration(UInt64(generation)))
            let cells = [rewritten, theirs] + (twice.map { [$0] } ?? [])
            #expect(CounterSum(cells.map { (one.node, $0) }).value == 1096)
        }
        #expect(mine.rewritten(unlessIn: [theirs, rewritten], in: WriterGeneration(800)) == nil)
        #expect(theirs.rewritten(unlessIn: [theirs], in: WriterGeneration(500)) == nil)
    }

    @Test func `supersede an equal cell only if the same node wrote it earlier`() {
        var one = Server(1)
        one.add(1, 1)
        let dots = [1, 2].map {
            Dot(author: Author(node: one.node, generation: one.generation), sequence: $0)
        }
        let versions = dots.map {
            Version(
                dot: $0, context: .empty, stamp: HybridTime(1), merge: .counter, cell: one.cell)
        }
        #expect(versions[1].supersedes(versions[0], generations: ScopeGenerations()))
        #expect(!versions[0].supersedes(versions[1], generations: ScopeGenerations()))
        let otherNode = Version(
            dot: Dot(
                author: Author(node: TestMesh.bytes(9, 9), generation: one.generation), sequence: 9),
            context: .empty, stamp: HybridTime(1), merge: .counter, cell: one.cell)
        #expect(!otherNode.supersedes(versions[0], generations: ScopeGenerations()))
    }

    @Test func `do not overflow with the greatest possible totals`() throws {
        let limit = CounterSpecification.amountMax
        let cells = (0..<9).map { number in
            let entries = (0..<CounterSpecification.generationsMax).map { generation in
                var entry = CounterCell.Entry(generation: WriterGeneration(UInt64(generation)))
                (entry.count, entry.total) = (Dot.sequenceMax, number == 0 ? -limit : limit)
                return entry
            }
            return (
                node: TestMesh.bytes(UInt8(number), 1) as NodeID, cell: CounterCell(entries)
            )
        }
        for (_, cell) in cells { #expect(try CounterCell(decoding: cell.encoded) == cell) }
        #expect(CounterSum(cells).value == limit)
        #expect(cells[1].cell.includes(cells[2].cell))
        #expect(cells[0].cell.rewritten(unlessIn: [], in: WriterGeneration(1)) != nil)
    }
}

@Suite struct `A merge patch` {
    private func merge(_ patch: String, _ target: String?) -> String {
        String(
            decoding: FieldObject.merge(Array(patch.utf8), into: target.map { Array($0.utf8) }),
            as: UTF8.self)
    }

    /// The examples of RFC 7396, appendix A.
    @Test(arguments: [
        (#"{"a":"b"}"#, #"{"a":"c"}"#, #"{"a":"c"}"#),
        (#"{"a":"b"}"#, #"{"b":"c"}"#, #"{"a":"b","b":"c"}"#),
        (#"{"a":"b"}"#, #"{"a":null}"#, "{}"),
        (#"{"a":"b","b":"c"}"#, #"{"a":null}"#, #"{"b":"c"}"#),
        (#"{"a":["b"]}"#, #"{"a":"c"}"#, #"{"a":"c"}"#),
        (#"{"a":"c"}"#, #"{"a":["b"]}"#, #"{"a":["b"]}"#),
        (#"{"a":{"b":"c"}}"#, #"{"a":{"b":"d","c":null}}"#, #"{"a":{"b":"d"}}"#),
        (#"{"a":[{"b":"c"}]}"#, #"{"a":[1]}"#, #"{"a":[1]}"#),
        (#"["a","b"]"#, #"["c","d"]"#, #"["c","d"]"#),
        (#"{"a":"b"}"#, #"["c"]"#, #"["c"]"#),
        (#"{"a":"foo"}"#, "null", "null"),
        (#"{"a":"foo"}"#, #""bar""#, #""bar""#),
        (#"{"e":null}"#, #"{"a":1}"#, #"{"e":null,"a":1}"#),
        (#"[1,2]"#, #"{"a":"b","c":null}"#, #"{"a":"b"}"#),
        ("{}", #"{"a":{"bb":{"ccc":null}}}"#, #"{"a":{"bb":{}}}"#),
    ])
    func `does what RFC 7396 says`(target: String, patch: String, expected: String) {
        #expect(merge(patch, target) == expected)
    }

    @Test func `replaces a target that is not an object`() {
        #expect(merge("{}", "5") == "{}")
        #expect(merge(#"{"b":null}"#, "[1]") == "{}")
    }

    @Test func `escapes member names`() throws {
        let name = Array("a\"b\\c\u{1}\u{2028}é".utf8)
        let text = FieldObject.encode([(name, Array("1".utf8))])
        #expect(try FieldObject.members(of: text).map(\.name) == [name])
    }
}
