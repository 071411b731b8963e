// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Synchronization
import Testing

private let orders = Scope("orders@site/s1")!
private let carts = Scope("carts@site/s1")!
private let day: UInt64 = 86_400_000

private final class Clock: Sendable {
    let milliseconds = Atomic<UInt64>(1_700_000_000_000)
    var now: UInt64 { milliseconds.load(ordering: .relaxed) }

    func advance(days: UInt64) { milliseconds.add(days * day, ordering: .relaxed) }
}

/// The centre and two servers of a site, with a retention of 100 days and a clock each.
private struct Fleet {
    let mesh: TestMesh
    let clocks = [Clock(), Clock(), Clock()]
    let stores: [Store]
    var centre: Store { stores[0] }
    var shop: Store { stores[1] }
    var other: Store { stores[2] }

    init() async throws {
        let mesh = try TestMesh()
        self.mesh = mesh
        let identities = [
            mesh.identity("centre", site: "hq", central: true), mesh.identity("a"),
            mesh.identity("b"),
        ]
        stores = try zip(identities, clocks).map { identity, clock in
            try mesh.store(identity, clock: { clock.now })
        }
        for (name, merge) in [("orders", MergeKind.log), ("carts", .register)] {
            let policy = NamespacePolicy(audience: .site, writers: .site, merge: merge)
            let write = try mesh.define(name, policy, retention: .period(RetentionPeriod("100d")!))
            _ = try await centre.writer.write(
                WriteRequest(scope: NamespacePolicy.scope, writes: [write]))
        }
        try await sync(shop, other)
    }

    func pass(days: UInt64) { for clock in clocks { clock.advance(days: days) } }

    func sync(_ servers: Store...) async throws {
        for server in servers { _ = try await server.reconcile(with: centre) }
    }

    /// Runs retention. The servers assume that they have all writes of everyone but `unsettled`.
    func purge(_ servers: Store..., unsettled: Store? = nil) throws {
        for server in servers {
            var conditions = PurgeConditions()
            (conditions.now, conditions.isClockConfirmed) = (server.reader.nowMs, true)
            conditions.syncedOrDeparted = Set(
                stores.filter { $0 !== unsettled }.map(\.reader.author.node))
            var purger = Purger(server.writer)
            try purger.run(conditions) {}
        }
    }

    /// Forges a purge list (the records that servers should remove) with the centre's key.
    func forge(_ dots: [Dot], in scope: Scope) async throws {
        let sets = Dictionary(grouping: dots, by: \.author).mapValues {
            SequenceSet($0.map { $0.sequence...$0.sequence })
        }
        for request in try ScopePurgeLists(of: scope, []).writes(adding: sets, frontierSum: 0) {
            _ = try await centre.writer.write(request)
        }
    }
}

/// The centre publishes purge lists of the records whose retention has ended, and each server then
/// removes them. Listing runs weekly, so tests wait 8 days for it. The tests include wrong clocks
/// and forged lists. `orders` is append-only, and `carts` holds mutable values.
@Suite struct PurgeTests {
    @Test func `an entry stays until the centre has stored it for the period`() async throws {
        let fleet = try await Fleet()
        _ = try await fleet.shop.put(orders, "1", "x")
        fleet.pass(days: 500)
        try await fleet.sync(fleet.shop)
        fleet.pass(days: 99)
        try fleet.purge(fleet.centre)
        #expect(try fleet.centre.text(orders, "1") == "x")
        fleet.pass(days: 8)
        try fleet.purge(fleet.centre)
        #expect(try fleet.centre.text(orders, "1") == nil)
        // The site has not purged its copy yet, and offers the entry again.
        try await fleet.sync(fleet.shop)
        #expect(try fleet.centre.text(orders, "1") == nil)
        #expect(fleet.centre.reader.statistics.counts.purgedOnArrival > 0)
        try fleet.purge(fleet.shop)
        #expect(try fleet.shop.root(of: orders) == fleet.centre.root(of: orders))
    }

    @Test func `an entry from a clock that is far ahead expires on time`() async throws {
        let fleet = try await Fleet()
        fleet.clocks[2].advance(days: 10_000)
        _ = try await fleet.other.put(orders, "1", "x")
        try await fleet.sync(fleet.other, fleet.shop)
        fleet.pass(days: 99)
        try fleet.purge(fleet.centre)
        #expect(try fleet.centre.text(orders, "1") == "x")
        fleet.pass(days: 8)
        try fleet.purge(fleet.centre)
        try await fleet.sync(fleet.shop)
        try fleet.purge(fleet.shop)
        for store in [fleet.centre, fleet.shop] { #expect(try store.text(orders, "1") == nil) }
    }

    @Test func `retention still works after the centre's clock was far ahead`() async throws {
        let fleet = try await Fleet()
        _ = try await fleet.other.put(carts, "k", "x")
        fleet.clocks[0].advance(days: 10_000)
        try await fleet.sync(fleet.other)
        fleet.clocks[0].milliseconds.store(fleet.clocks[1].now, ordering: .relaxed)
        _ = try await fleet.shop.put(orders, "1", "x")
        fleet.pass(days: 500)
        try await fleet.sync(fleet.shop)
        for (days, value) in [(0, "x"), (99, "x"), (8, nil)] as [(UInt64, String?)] {
            fleet.pass(days: days)
            try fleet.purge(fleet.centre)
            #expect(try fleet.centre.text(orders, "1") == value)
        }
        // The change feed's notice of the removal is itself deleted after 30 days.
        func notice() throws -> FeedPosition? {
            try fleet.centre.reader.read { try $0.lastRemoval(through: .end, limit: 1) }
        }
        #expect(try notice() != nil)
        fleet.pass(days: 31)
        try fleet.purge(fleet.centre)
        #expect(try notice() == nil)
    }

    @Test func `a forged purge list cannot remove a recent entry`() async throws {
        let fleet = try await Fleet()
        let receipt = try await fleet.shop.put(orders, "1", "x")
        try await fleet.forge([receipt.dot!], in: orders)
        try await fleet.sync(fleet.shop, fleet.other)
        try fleet.purge(fleet.centre, fleet.shop, fleet.other)
        for store in fleet.stores { #expect(try store.text(orders, "1") == "x") }
    }

    @Test func `revoking the centre restores the values that its list hid`() async throws {
        let fleet = try await Fleet()
        let receipt = try await fleet.shop.put(carts, "k", "x")
        let honest = try fleet.shop.writer.revocations.planCutoffs(
            of: fleet.centre.reader.author.node, before: nil
        ).map(\.cutoff)
        try await fleet.forge([receipt.dot!], in: carts)
        try await fleet.sync(fleet.shop)
        try fleet.purge(fleet.shop)
        #expect(try fleet.shop.text(carts, "k") == nil)
        // A listed value is only hidden at first, and is removed after 30 days.
        fleet.pass(days: 29)
        try fleet.purge(fleet.shop)
        let revocation = Revocation(
            of: fleet.centre.reader.author.node, created: fleet.clocks[0].now, reason: "stolen",
            cutoffs: honest, serials: [], key: fleet.mesh.revoke, mesh: fleet.mesh.root.meshID)
        await withCheckedContinuation { done in
            fleet.shop.writer.revocations.add(revocation) { _ in done.resume() }
        }
        try fleet.purge(fleet.shop)
        fleet.clocks[1].milliseconds.add(60_000, ordering: .relaxed)
        try fleet.purge(fleet.shop)
        #expect(try fleet.shop.text(carts, "k") == "x")
    }

    @Test func `a tombstone stays until the deleted value's author is in sync`() async throws {
        let fleet = try await Fleet()
        _ = try await fleet.other.put(carts, "k", "x")
        try await fleet.sync(fleet.other, fleet.shop)
        try await fleet.shop.delete(carts, "k")
        try await fleet.sync(fleet.shop)
        fleet.pass(days: 101)
        try fleet.purge(fleet.centre, unsettled: fleet.other)
        #expect(try fleet.centre.reader.liveCount(in: carts) == 1)
        fleet.pass(days: 8)
        try fleet.purge(fleet.centre)
        #expect(try fleet.centre.reader.liveCount(in: carts) == 0)

        try await fleet.sync(fleet.other)
        #expect(try fleet.centre.text(carts, "k") == nil)
        try fleet.purge(fleet.other)
        #expect(try fleet.other.text(carts, "k") == nil)
        #expect(try fleet.other.root(of: carts) == fleet.centre.root(of: carts))
    }

    @Test func `an erasure removes unsent and postdated values but no later write`() async throws {
        let fleet = try await Fleet()
        fleet.clocks[2].advance(days: 1000)
        let future = try await fleet.other.put(carts, "ann", "future")
        _ = try await fleet.shop.put(carts, "ann", "unsent")
        _ = try await fleet.shop.put(carts, "anna", "another key")
        fleet.clocks[0].advance(days: 1)
        let mesh = fleet.mesh.root.meshID
        let erasure = try Erasure(
            of: [Erasure.Target(key: RecordKey("ann"), in: carts, mesh: mesh)], in: carts,
            before: fleet.clocks[0].now, cutoffs: Context([future.dot!]), key: fleet.mesh.enrol,
            mesh: mesh)
        _ = try await fleet.centre.writer.write(
            WriteRequest(
                scope: Erasure.scope(for: carts),
                writes: [Write(.put, erasure.key, body: erasure.encoded)]))
        try await fleet.sync(fleet.shop, fleet.other)
        for store in fleet.stores {
            for (scope, set) in try Eraser(store.writer).pending() {
                try Eraser(store.writer).removeRows(of: scope, set) {}
            }
            #expect(try store.reader.get(RecordKey("ann"), in: carts) == nil)
            #expect(try store.text(carts, "anna") == "another key")
        }
        // The site's clock is a day behind the operator's.
        _ = try await fleet.shop.put(carts, "ann", "new")
        try await fleet.sync(fleet.shop)
        #expect(try fleet.centre.text(carts, "ann") == "new")
    }

    @Test func `a long range is split across lists, and an oversized list is refused`() throws {
        let node = NodeID(TestMesh.bytes(1, 2) as Bytes32)
        let lists = ScopePurgeLists(of: carts, [])
        let long = [
            Author(node: node, generation: WriterGeneration(1)): SequenceSet([
                2...(PurgeList.sequencesPerList + 5)
            ])
        ]
        let bodies = try lists.writes(adding: long, frontierSum: 7).flatMap(\.first.writes)
        #expect(
            try bodies.map { try PurgeList(decoding: $0.body).logs[WriterGeneration(1)]?.ranges }
                == [
                    [2...PurgeList.sequencesPerList],
                    [(PurgeList.sequencesPerList + 1)...(PurgeList.sequencesPerList + 5)],
                ])
        // Generations that are equal modulo 16 share one list, which these five overflow.
        let scattered = SequenceSet(
            stride(from: 1, to: PurgeList.sequencesPerList, by: 2).map { $0...$0 })
        let many = (1...5).map {
            (Author(node: node, generation: WriterGeneration(16 * $0)), scattered)
        }
        #expect(throws: ScopePurgeLists.Overflow.self) {
            try lists.writes(adding: Dictionary(uniqueKeysWithValues: many), frontierSum: 0)
        }
    }

    /// The example of the article `Purging`.
    @Test func `a purge list has the documented encoding`() throws {
        let bytes = Hex.decode("01ac020107000000000000000200020502")!
        var list = PurgeList()
        list.add(SequenceSet([10...12, 1...2, 3...3]), of: WriterGeneration(7))
        list.frontierSum = 300
        #expect(list.encoded == bytes)
        #expect(try PurgeList(decoding: bytes) == list)
        for count in bytes.indices {
            #expect(throws: WireError.self) { try PurgeList(decoding: Array(bytes[..<count])) }
        }
        let beyond = Hex.decode("0100010700000000000000" + "01ffffffffffffffffff0100")!
        #expect(throws: WireError.self) { try PurgeList(decoding: beyond) }
    }
}
