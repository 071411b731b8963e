// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshOracle
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// Two servers of a cinema and two of the centre, which share the counter "a".
private struct Chain {
    let mesh: TestMesh
    let tills: [Store]
    let centres: [Store]

    var all: [Store] { tills + centres }

    init() async throws {
        let mesh = try TestMesh()
        let policy = NamespacePolicy(audience: .site, writers: .site, merge: .counter)
        let first: Store = try await mesh.centre(["stock": policy])
        self.mesh = mesh
        centres = [first, try mesh.store(mesh.identity("second", site: "hq", central: true))]
        tills = [try mesh.store(mesh.identity("one")), try mesh.store(mesh.identity("other"))]
        try await sync()
        for store in all {
            store.reader.rights.apply(.site("s1", tills.map { $0.entry(.alive) }))
            store.reader.rights.apply(.site("hq", centres.map { $0.entry(.alive) }))
        }
    }

    func sync() async throws {
        for store in [centres[1]] + tills + [centres[1], tills[0]] {
            #expect(try await store.reconcile(with: centres[0]) != nil)
        }
    }

    /// Performs a write, and lets the holders respond to its requests for rights.
    func fetching(_ write: Write, at store: Store, named name: String) async throws -> Bool {
        for _ in 0..<8 {
            guard let shortage = try await store.attempt([write], name) else { return true }
            guard let holder = shortage.holders.first else { return false }
            let giver: Store = try #require(
                all.first { $0.entry(.alive).shortID == holder.shortID })
            await giver.grant(shortage, to: store)
            try await sync()
        }
        return false
    }
}

extension Store {
    fileprivate func entry(_ state: RightsDirectory.Server.State) -> RightsDirectory.Server {
        .init(reader.author.node, state, isCentral: reader.site == "hq")
    }

    /// Returns nil if the writes were applied.
    fileprivate func attempt(_ writes: [Write], _ name: String) async throws -> FloorShortage? {
        var request = WriteRequest(scope: stock, writes: writes)
        request.idempotency = (name, Blake2b.hash(Array(name.utf8)))
        do {
            _ = try await writer.write(request)
            return nil
        } catch StoreError.refused(.floor(let shortage)) { return shortage }
    }

    fileprivate func grant(_ shortage: FloorShortage, to receiver: Store) async {
        let request = RightsRequest(shortage.missingRights, for: receiver.reader.author.node)
        await withCheckedContinuation { continuation in
            writer.transfer(request) { continuation.resume() }
        }
    }

    fileprivate func rebalance() async throws {
        let counter = KeyName(scope: stock, key: try RecordKey("a"))
        let result: Result<Void, StoreError> = await withCheckedContinuation { continuation in
            writer.rebalanceRights([counter]) { continuation.resume(returning: $0) }
        }
        try result.get()
    }

    fileprivate func cells() throws -> [(node: NodeID, cell: CounterCell)] {
        try reader.get(RecordKey("a"), in: stock)?.cells ?? []
    }

    fileprivate func reserved() throws -> Int64 { CounterRights(try cells()).reservedAmount }
}

private func change(
    _ amount: Int64, for holder: RightsMove.Holder? = nil, rights: Int64? = nil
) throws -> Write {
    var write = Write(.increment(amount, hasFloor: true), try RecordKey("a"))
    write.move = holder.map { RightsMove(to: $0, amount: rights) }
    return write
}

@Suite struct `Stock that is set aside for the centre` {
    private let chain: Chain
    private var centre: Store { chain.centres[0] }
    private var till: Store { chain.tills[0] }

    /// The cinema has four seats, and the centre has set three more aside.
    init() async throws {
        let chain = try await Chain()
        #expect(try await chain.centres[0].attempt([change(4)], "open") == nil)
        #expect(try await chain.centres[0].attempt([change(3, for: .central)], "web") == nil)
        try await chain.sync()
        self.chain = chain
    }

    @Test func `is sold by the centre alone, and is sold out for a till`() async throws {
        #expect(try await chain.fetching(change(-4), at: till, named: "box office"))
        let shortage = try #require(try await till.attempt([change(-1)], "fifth"))
        #expect(shortage.isValueTooLow && shortage.holders.isEmpty)
        #expect("\(shortage)" == "'a' has 0 left, besides 3 set aside for the centre")
        #expect(try await centre.attempt([change(-1), change(-2)], "web sale") == nil)
        #expect(try centre.reserved() == 0)
        #expect(try await centre.attempt([change(-1)], "one more") != nil)
    }

    @Test func `is neither rebalanced nor given to a till that asks`() async throws {
        let shortage = try #require(try await till.attempt([change(-3)], "three"))
        try await centre.rebalance()
        await centre.grant(shortage, to: till)
        #expect(try centre.reserved() == 3)
        #expect(centre.reader.statistics.counts.rightsTransfers == 0)
    }

    @Test func `is fetched from the site, and returned to it`() async throws {
        #expect(try await chain.fetching(change(0, for: .central), at: centre, named: "all"))
        #expect(try centre.reserved() == 7)
        #expect(try await centre.attempt([change(0, for: .site, rights: 2)], "two") == nil)
        let six: Write = try change(0, for: .site, rights: 6)
        let shortage = try #require(try await centre.attempt([six], "six"))
        #expect("\(shortage)" == "'a' has 5 left of what was set aside for the centre")
        for name in ["the rest", "nothing"] {
            #expect(try await centre.attempt([change(0, for: .site)], name) == nil)
        }
        try await chain.sync()
        #expect(try await chain.fetching(change(-7), at: till, named: "box office"))
    }

    @Test func `moves once if the move is repeated at either central server`() async throws {
        let move: Write = try change(0, for: .central, rights: 1)
        for store in [centre, centre, chain.centres[1]] {
            #expect(try await chain.fetching(move, at: store, named: "one"))
            try await chain.sync()
            #expect(try store.reserved() == 4)
        }
    }

    @Test func `stays set aside on its way to the other central server`() async throws {
        let second: Store = chain.centres[1]
        let shortage = try #require(try await second.attempt([change(-2)], "web sale"))
        await centre.grant(shortage, to: second)
        try await chain.sync()
        #expect(try till.reserved() == 3)
        #expect(try await second.attempt([change(-2)], "web sale") == nil)
        #expect(try await chain.fetching(change(0, for: .site), at: second, named: "return"))
        #expect(try second.reserved() == 0)
    }

    @Test(arguments: [false, true])
    func `stays set aside at a successor or an heir`(isReleased: Bool) async throws {
        let second: Store = chain.centres[1]
        let gone = centre.entry(isReleased ? .unreachable(since: Instant(nanoseconds: 0)) : .former)
        second.reader.rights.apply(.site("hq", [gone, second.entry(.alive)]))
        if isReleased { second.reader.rights.apply(.released([gone.node])) }
        try await second.rebalance()
        #expect(try await second.attempt([change(-1)], "web sale") == nil)
        #expect(try second.reserved() == 2)
    }

    @Test func `is not used while its server may lack sales`() async throws {
        centre.reader.rights.apply(.catchUpNeeded)
        #expect(try await centre.attempt([change(-1)], "web sale") != nil)
        #expect(try await centre.attempt([change(0, for: .site)], "return") != nil)
    }

    @Test func `cannot move in a batch that writes the counter twice`() async throws {
        let (sale, move) = (try change(-1), try change(0, for: .site))
        for writes in [[sale, move], [move, sale]] {
            await #expect(throws: StoreError.self) { _ = try await centre.attempt(writes, "both") }
        }
        #expect(try centre.reserved() == 3)
    }

    @Test(arguments: [1, 2, 3] as [UInt64])
    func `is never sold twice, in whatever order the servers meet`(seed: UInt64) async throws {
        var random = SeededGenerator(seed: seed)
        var ledger = StockLedger()
        var applied: Set<UInt64> = [0]
        ledger.request(0, amount: 7)
        ledger.respond(to: 0, isApplied: true)
        for id in UInt64(1)...80 {
            let store: Store = chain.all[Int.random(in: 0..<4, using: &random)]
            let peer: Store = chain.all[Int.random(in: 0..<4, using: &random)]
            let isCentral: Bool = store.reader.site == "hq"
            let amount = Int64.random(in: -2...(isCentral ? 2 : -1), using: &random)
            let holder: RightsMove.Holder = Bool.random(using: &random) ? .central : .site
            let write: Write = try change(amount, for: amount < 0 ? nil : holder)
            let shortage: FloorShortage? = try await store.attempt([write], "write \(id)")
            ledger.request(id, amount: amount)
            ledger.respond(to: id, isApplied: shortage == nil)
            if shortage == nil { applied.insert(id) }
            let violation: String? = ledger.observe(applied, on: 0)
            #expect(violation == nil)
            guard peer.reader.author.node != store.reader.author.node else { continue }
            if let shortage { await peer.grant(shortage, to: store) }
            if id.isMultiple(of: 2) { #expect(try await store.reconcile(with: peer) != nil) }
        }
        try await chain.sync()
        let value: Int64 = CounterSum(try till.cells()).value
        #expect(ledger.check(value) == nil)
        let rights = CounterRights(try till.cells())
        let held: [Int64] = (rights.holders + rights.reserves).map(\.amount)
        #expect(held.reduce(0, +) == value)
    }

    @Test func `is not stranded, and neither is stock that is sold without a floor`() async throws {
        func stranded(at holder: Store) throws -> Int {
            let scan = try till.reader.rights.countCounters(
                groupedBy: [holder.entry(.alive).shortID: 0], examining: 500, skippingFloorless: 500
            )
            return scan.counts.count
        }
        #expect(try stranded(at: centre) == 0)
        #expect(try stranded(at: chain.tills[1]) == 1)
        _ = try await till.add("a", -1, "in hand")
        #expect(try stranded(at: chain.tills[1]) == 0)
        _ = try await till.add("a", -1, "promised", hasFloor: true)
        #expect(try stranded(at: chain.tills[1]) == 1)
    }
}
