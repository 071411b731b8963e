// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshTesting
import Testing

@Suite struct `The rights to decrement a bounded counter` {
    /// A server with the cells that it knows, its own among them.
    private struct Server {
        let author: Author
        var cells: [NodeID: CounterCell] = [:]

        init(_ number: UInt8) {
            author = Author(node: TestMesh.bytes(number, number), life: Life(UInt64(number)))
        }

        var all: [(node: NodeID, cell: CounterCell)] { cells.map { ($0.key, $0.value) } }
        var rights: Int64 { CounterRights(all).of(author.node) }

        mutating func add(_ name: Int, _ amount: Int64, for receiver: CounterCell.Transfer? = nil) {
            cells[author.node] = .grown(
                by: Increment(name: UInt64(name), amount: amount), for: receiver, of: author,
                beside: cells.map { key, cell in
                    .init(Author(node: key, life: cell.entries.last?.life ?? Life(0)), cell)
                })
        }
    }

    @Test func `never exceed the value, in any order of replication`() {
        for seed in 0..<10 {
            var random = SeededGenerator(seed: UInt64(seed))
            var servers = (1...4).map { Server(UInt8($0)) }
            var left: Int64 = 0
            for step in 0..<400 {
                let (one, other) = (Int(random.next() % 4), Int(random.next() % 4))
                let amount = Int64(1 + random.next() % 5)
                switch random.next() % 5 {
                case 0:
                    servers[one].add(step, amount)
                    left += amount
                case 1 where one != other:
                    let gift = CounterRights.gift(wanted: amount, of: servers[one].rights)
                    let receiver = CounterCell.Transfer.name(of: servers[other].author.node)
                    if gift > 0 {
                        servers[one].add(step, 0, for: .init(to: receiver, amount: gift))
                    }
                case 2:
                    let node = servers[one].author.node
                    servers[other].cells[node] = servers[one].cells[node]
                default:
                    guard servers[one].rights >= amount else { continue }
                    servers[one].add(step, -amount)
                    left -= amount
                }
                #expect(left >= 0, "seed \(seed), step \(step)")
            }
            let own = servers.compactMap { one in
                one.cells[one.author.node].map { (node: one.author.node, cell: $0) }
            }
            #expect(CounterSum(own).value == left)
            let rights = CounterRights(own)
            #expect(servers.reduce(0) { $0 + rights.of($1.author.node) } == left)
            for (_, cell) in own { #expect((try? CounterCell(decoding: cell.encoded)) == cell) }
        }
    }

    @Test func `go to the lower author if two servers applied the same increment`() {
        let both = [Server(1), Server(2)].sorted { $0.author < $1.author }
        var (one, other) = (both[0], both[1])
        one.add(7, 10)
        other.add(7, 10)
        let rights = CounterRights(one.all + other.all)
        #expect(rights.of(one.author.node) == 10 && rights.of(other.author.node) == 0)
        #expect(rights.holders.map(\.amount) == [10])
    }
}

@Suite struct `The search for rights` {
    private let scope = Scope("stock@site/s1")!
    private let nodes: [NodeID] = (1...3).map { TestMesh.bytes(UInt8($0), UInt8($0)) }
    private let start = Instant(nanoseconds: 0)

    private func want(_ number: UInt64, key: String = "a") throws -> RightsSearch.Want {
        let holders = nodes.map {
            CounterRights.Holder(name: CounterCell.Transfer.name(of: $0), amount: 5)
        }
        return .init(
            number: number, RightsMessage(scope, try RecordKey(key), amount: 1), holders: holders)
    }

    /// Only the second and the third are linked.
    private func linked(_ name: UInt64) -> RightsSearch.Distance? {
        nodes.dropFirst().contains { CounterCell.Transfer.name(of: $0) == name } ? .near : nil
    }

    @Test func `asks the linked servers in turn, each until a timeout`() throws {
        var search = RightsSearch()
        let want = try want(1)
        let requests = want.holders.map { RightsSearch.Effect.ask($0.name, want.message) }
        #expect(search.seek(want, now: start, distance: linked) == [requests[1]])
        let early = start.advanced(by: .milliseconds(199))
        #expect(search.tick(now: early, distance: linked).isEmpty)
        let late = start.advanced(by: RightsSearch.patience)
        #expect(search.tick(now: late, distance: linked) == [requests[2]])
        let end = late.advanced(by: RightsSearch.patience)
        #expect(search.tick(now: end, distance: linked) == [.answer(1, from: nil)])
        #expect(search.tick(now: end.advanced(by: .seconds(9)), distance: linked).isEmpty)
    }

    @Test func `sends one request for several writes, and completes them together`() throws {
        var search = RightsSearch()
        let (first, second) = (try want(1), try want(2))
        let keys: Set<RecordKey> = [first.message.key]
        #expect(search.seek(first, now: start, distance: linked).count == 1)
        #expect(search.seek(second, now: start, distance: linked).isEmpty)
        #expect(search.seek(try want(3, key: "b"), now: start, distance: linked).count == 1)
        #expect(search.came(keys, from: nodes[2], in: scope).isEmpty)
        #expect(search.came(keys, from: nodes[1], in: Scope("desk@site/s1")!).isEmpty)
        let answers = search.came(keys, from: nodes[1], in: scope)
        let expected = (1...2).map { RightsSearch.Effect.answer($0, from: first.holders[1]) }
        #expect(answers == expected)
        #expect(search.came(keys, from: nodes[1], in: scope).isEmpty)
    }

    @Test func `requests nothing if the reachable servers have too few rights`() throws {
        var search = RightsSearch()
        let message = RightsMessage(scope, try RecordKey("a"), amount: 11)
        let large = RightsSearch.Want(number: 1, message, holders: try want(1).holders)
        #expect(search.seek(large, now: start, distance: linked) == [.answer(1, from: nil)])
    }
}
