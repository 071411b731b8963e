// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshTesting
import Testing

/// A server gains *rights* by adding to a counter, may transfer them, and subtracts only its own.
/// That keeps the counter from going negative. Each server records its changes in its own *cell*.
@Suite struct `The rights to decrement a bounded counter` {
    /// A server with the cells that it knows, its own among them.
    private struct Server {
        let author: Author
        var cells: [NodeID: CounterCell] = [:]

        init(_ number: UInt8) {
            author = Author(
                node: TestMesh.bytes(number, number), generation: WriterGeneration(UInt64(number)))
        }

        var all: [(node: NodeID, cell: CounterCell)] { cells.map { ($0.key, $0.value) } }
        var rights: Int64 { CounterRights(all).of(author.node) }

        mutating func add(id: Int, amount: Int64) {
            cells[author.node] = .incremented(
                by: Increment(id: UInt64(id), amount: amount), of: author,
                liveCells: cells.map { key, cell in
                    .init(
                        Author(
                            node: key,
                            generation: cell.entries.last?.generation ?? WriterGeneration(0)), cell)
                })
        }

        mutating func give(_ transfer: CounterCell.Transfer, id: Int) {
            // Adding zero ensures that this server has a cell in which to record the transfer.
            add(id: id, amount: 0)
            guard let cell = cells[author.node]?.giving([transfer]) else {
                Issue.record("the transfer exceeds the cell's limits")
                return
            }
            cells[author.node] = cell
        }
    }

    /// At each of 400 steps, a random one of four servers adds stock, transfers rights, replicates
    /// its cell to another server, or subtracts stock if it has the rights.
    @Test func `never exceed the value, in any order of replication`() {
        for seed in 0..<10 {
            var random = SeededGenerator(seed: UInt64(seed))
            var servers = (1...4).map { Server(UInt8($0)) }
            var stock: Int64 = 0
            for step in 0..<400 {
                let (one, other) = (Int(random.next() % 4), Int(random.next() % 4))
                let amount = Int64(1 + random.next() % 5)
                switch random.next() % 5 {
                case 0:
                    servers[one].add(id: step, amount: amount)
                    stock += amount
                case 1 where one != other:
                    let transfer = CounterRights.transferAmount(
                        requested: amount, of: servers[one].rights)
                    let receiver = CounterCell.Transfer.shortID(of: servers[other].author.node)
                    if transfer > 0 {
                        servers[one].give(.init(to: receiver, amount: transfer), id: step)
                    }
                case 2:
                    let node = servers[one].author.node
                    servers[other].cells[node] = servers[one].cells[node]
                default:
                    guard servers[one].rights >= amount else { continue }
                    servers[one].add(id: step, amount: -amount)
                    stock -= amount
                }
                #expect(stock >= 0, "seed \(seed), step \(step)")
            }
            let latestCells = servers.compactMap { one in
                one.cells[one.author.node].map { (node: one.author.node, cell: $0) }
            }
            #expect(CounterSum(latestCells).value == stock)
            let rights = CounterRights(latestCells)
            #expect(servers.reduce(0) { $0 + rights.of($1.author.node) } == stock)
            for (_, cell) in latestCells {
                #expect((try? CounterCell(decoding: cell.encoded)) == cell)
            }
        }
    }

    @Test func `go to the server with the lower ID if two applied the same increment`() {
        let both = [Server(1), Server(2)].sorted { $0.author < $1.author }
        var (one, other) = (both[0], both[1])
        one.add(id: 7, amount: 10)
        other.add(id: 7, amount: 10)
        let rights = CounterRights(one.all + other.all)
        #expect(rights.of(one.author.node) == 10 && rights.of(other.author.node) == 0)
        #expect(rights.holders.map(\.amount) == [10])
    }
}

/// A server that lacks rights for a write asks their holders. Here three servers hold five each.
/// The effect `.complete(1, from: nil)` means that the search for write number 1 has failed.
@Suite struct `The search for rights` {
    private let scope = Scope("stock@site/s1")!
    private let nodes: [NodeID] = (1...3).map { TestMesh.bytes(UInt8($0), UInt8($0)) }
    private let start = Instant(nanoseconds: 0)

    private func write(_ number: UInt64, key: String = "a") throws -> RightsSearch.WaitingWrite {
        let holders = nodes.map {
            CounterRights.Holder(shortID: CounterCell.Transfer.shortID(of: $0), amount: 5)
        }
        return .init(
            number: number, RightsMessage(scope, try RecordKey(key), amount: 1), holders: holders)
    }

    /// Returns nil for `nodes[0]`, the only server with which there is no link.
    private func distanceIfLinked(_ id: UInt64) -> RightsSearch.Distance? {
        nodes.dropFirst().contains { CounterCell.Transfer.shortID(of: $0) == id } ? .near : nil
    }

    @Test func `asks the linked servers in turn, each until a timeout`() throws {
        var search = RightsSearch()
        let write = try write(1)
        let requests = write.holders.map { RightsSearch.Effect.request($0.shortID, write.message) }
        #expect(search.seek(write, now: start, distance: distanceIfLinked) == [requests[1]])
        // `holderTimeout` is 200 ms.
        let early = start.advanced(by: .milliseconds(199))
        #expect(search.tick(now: early, distance: distanceIfLinked).isEmpty)
        let late = start.advanced(by: RightsSearch.holderTimeout)
        #expect(search.tick(now: late, distance: distanceIfLinked) == [requests[2]])
        let end = late.advanced(by: RightsSearch.holderTimeout)
        #expect(search.tick(now: end, distance: distanceIfLinked) == [.complete(1, from: nil)])
        #expect(search.tick(now: end.advanced(by: .seconds(9)), distance: distanceIfLinked).isEmpty)
    }

    @Test func `sends one request for several writes, and completes them together`() throws {
        var search = RightsSearch()
        let (first, second) = (try write(1), try write(2))
        let keys: Set<RecordKey> = [first.message.key]
        #expect(search.seek(first, now: start, distance: distanceIfLinked).count == 1)
        #expect(search.seek(second, now: start, distance: distanceIfLinked).isEmpty)
        #expect(
            search.seek(try write(3, key: "b"), now: start, distance: distanceIfLinked).count == 1)
        // The request went to `nodes[1]`. Cells from another server or scope complete no write.
        #expect(search.cellsArrived(keys, from: nodes[2], in: scope).isEmpty)
        #expect(search.cellsArrived(keys, from: nodes[1], in: Scope("desk@site/s1")!).isEmpty)
        let answers = search.cellsArrived(keys, from: nodes[1], in: scope)
        let expected = (1...2).map { RightsSearch.Effect.complete($0, from: first.holders[1]) }
        #expect(answers == expected)
        #expect(search.cellsArrived(keys, from: nodes[1], in: scope).isEmpty)
    }

    @Test func `requests nothing if the reachable servers have too few rights`() throws {
        var search = RightsSearch()
        // The two linked servers hold only 10 together.
        let message = RightsMessage(scope, try RecordKey("a"), amount: 11)
        let large = RightsSearch.WaitingWrite(number: 1, message, holders: try write(1).holders)
        #expect(
            search.seek(large, now: start, distance: distanceIfLinked) == [.complete(1, from: nil)])
    }
}
