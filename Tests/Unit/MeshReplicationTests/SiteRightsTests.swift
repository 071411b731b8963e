// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshTesting
import Testing

/// A model of one stock counter at three servers of a shop (0 to 2) and two central ones (3 and 4).
///
/// Each server may sell only its share of the stock, called its *rights*. It records its changes in
/// its own *cell* of the counter, and cells reach the other servers in any order.
private struct Shop {
    static let sellers: Range<Int> = 0..<3
    private static let scope = Scope("stock@site/s1")!
    private static let policy = NamespacePolicy(audience: .site, writers: .site, merge: .counter)

    /// The true number of goods, counted independently of the cells.
    var stock: Int64 = 0
    private var random: SeededGenerator
    private let key: RecordKey
    private var authors: [Author] = []
    /// For each server, the latest cell that it has received from each server.
    private var knownCells: [[Int: CounterCell.WithAuthor]] = Array(repeating: [:], count: 5)
    private var dead: Int?
    /// The servers that know that an operator has reassigned (released) the dead server's rights.
    private var informed: Set<Int> = []

    init(seed: UInt64) throws {
        (random, key) = (SeededGenerator(seed: seed), try RecordKey("article-\(seed)"))
        for number in (UInt8(1)...5).shuffled(using: &random) {
            authors.append(
                Author(
                    node: TestMesh.bytes(number, number),
                    generation: WriterGeneration(UInt64(number))))
        }
    }

    mutating func randomIndex(_ bound: Int) -> Int { Int(random.next() % UInt64(bound)) }

    private func directory(at server: Int) -> RightsDirectory {
        var directory = RightsDirectory(own: authors[server].node, site: server < 3 ? "s1" : "hq")
        let servers: [RightsDirectory.Server] = Self.sellers.map { index in
            // The centre has not noticed the death, so rights keep arriving for the dead server.
            let isUnreachable: Bool = index == dead && server < 3
            return .init(
                authors[index].node,
                isUnreachable ? .unreachable(since: Instant(nanoseconds: 0)) : .alive)
        }
        directory.apply(.site("s1", servers))
        if let dead, informed.contains(server) { directory.apply(.released([authors[dead].node])) }
        return directory
    }

    private func rights(at server: Int) -> CounterRights {
        CounterRights(
            knownCells[server].values.map { ($0.author.node, $0.cell) },
            succession: directory(at: server).succession(in: Self.scope))
    }

    private func spread(at server: Int) -> RightsSpread {
        directory(at: server).spread(in: Self.scope, under: Self.policy)
    }

    /// A real server also caps this at the counter's value. That is omitted, as it could hide bugs.
    func spendable(at server: Int) -> Int64 {
        server == dead ? 0 : max(0, rights(at: server).of(authors[server].node))
    }

    var totalSpendable: Int64 { authors.indices.reduce(0) { $0 + spendable(at: $1) } }

    /// Adds an amount to a server's cell as the store would. A sale first claims any rights that
    /// were reassigned to the server from the dead one. A delivery of goods creates new rights, and
    /// spreads them over the shop's servers.
    mutating func write(
        _ amount: Int64, at server: Int, id: UInt64? = nil, giving: [CounterCell.Transfer] = []
    ) throws {
        let author: Author = authors[server]
        var cell: CounterCell = .incremented(
            by: Increment(id: id ?? random.next(), amount: amount), of: author,
            liveCells: Array(knownCells[server].values))
        if amount <= 0 {
            cell.claim(rights(at: server).inherited(by: author.node), in: author.generation)
        }
        let transfers = giving + spread(at: server).transfers(of: amount, key: key)
        let record = try #require(cell.giving(transfers)).record(key, stamp: HybridTime(1))
        knownCells[server][server] = .init(author, try #require(CounterCell(record)))
        stock += amount
    }

    mutating func publish(_ server: Int) {
        let cell: CounterCell.WithAuthor? = knownCells[server][server]
        for other in knownCells.indices { knownCells[other][server] = cell }
    }

    mutating func converge() {
        for server in knownCells.indices { publish(server) }
        informed = Set(Self.sellers)
    }

    /// Performs one random action at a random server. Of the twelve outcomes, 0 is a delivery, 1–2
    /// a sale, 3–4 a transfer of rights, 5 a rebalancing, 6 news of the dead server, and 7 a
    /// possible crash or restart. All others replicate one cell.
    mutating func step() throws {
        let (server, other, amount) = (randomIndex(5), randomIndex(5), Int64(1 + randomIndex(6)))
        guard server != dead else { return }
        let available: Int64 = spendable(at: server)
        switch randomIndex(12) {
        case 0: try write(amount, at: server)
        case 1...2 where available > 0: try write(-min(amount, available), at: server)
        case 3...4 where available > 0 && server != other:
            let receiver: NodeID = authors[other].node
            let transfer: Int64 =
                CounterRights.transferAmount(requested: amount, of: available)
                + rights(at: server).debtCompensation(from: authors[server].node, to: receiver)
            try write(
                0, at: server,
                giving: [.init(to: CounterCell.Transfer.shortID(of: receiver), amount: transfer)])
        case 5:
            let shares = spread(at: server).rebalancing(available, of: rights(at: server), key: key)
            if !shares.isEmpty { try write(0, at: server, giving: shares) }
        case 6 where server < 3: informed.insert(server)
        case 7 where server < 3 && randomIndex(3) == 0: killOrRevive(server)
        default:
            let cell: CounterCell.WithAuthor? = knownCells[other][other]
            knownCells[server][other] = cell
        }
    }

    /// Kills a server or revives the dead one. As the manual requires for reassigning rights, the
    /// dead server's last sales reach its peers, and it catches up with them before it sells again.
    private mutating func killOrRevive(_ server: Int) {
        informed = []
        guard let returning = dead else {
            dead = server
            return publish(server)
        }
        for neighbour in Self.sellers {
            let cell: CounterCell.WithAuthor? = knownCells[neighbour][neighbour]
            knownCells[returning][neighbour] = cell
        }
        authors[returning] = Author(
            node: authors[returning].node, generation: WriterGeneration(random.next()))
        dead = nil
    }
}

/// Runs random histories of `Shop`, to check that no item can be sold twice or becomes unsellable.
@Suite struct `A site's rights to decrement a stock counter` {
    /// What follows the first delivery: nothing, a retry of it at a second server, or a decrement
    /// that ignores rights. The last two can leave a server with negative rights.
    enum Beginning: CaseIterable { case plain, retriedAddition, writeOff }

    @Test(arguments: Beginning.allCases)
    func `never exceed the stock, and cover it once the servers agree`(after: Beginning) throws {
        for seed in UInt64(0)..<30 {
            var shop = try Shop(seed: seed)
            let (first, amount) = (shop.randomIndex(5), Int64(1 + shop.randomIndex(40)))
            try shop.write(amount, at: first, id: 1)
            let second: Int = (first + 1 + shop.randomIndex(4)) % 5
            if after == .retriedAddition {
                try shop.write(amount, at: second, id: 1)
                shop.stock = amount
            }
            if after == .writeOff { try shop.write(-(amount + 1) / 2, at: second) }
            shop.converge()
            for step in 0..<120 {
                try shop.step()
                let (spendable, stock) = (shop.totalSpendable, shop.stock)
                try #require(spendable <= stock, "seed \(seed), step \(step)")
            }
            shop.converge()
            let (spendable, stock) = (shop.totalSpendable, shop.stock)
            #expect(spendable == stock, "seed \(seed)")
        }
    }
}
