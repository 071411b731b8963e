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
private let millisecondsPerDay: UInt64 = 86_400_000

private final class Clock: Sendable {
    let milliseconds = Atomic<UInt64>(1_700_000_000_000)
    var now: UInt64 { milliseconds.load(ordering: .relaxed) }

    func advance(days: UInt64) { milliseconds.add(days * millisecondsPerDay, ordering: .relaxed) }
}

/// A central server (the *centre*) and two servers of one site. Each has its own clock, and the
/// retention period is 100 days.
private struct Fleet {
    let mesh: TestMesh
    let clocks = [Clock(), Clock(), Clock()]
    let stores: [Store]
    var centre: Store { stores[0] }
    var serverA: Store { stores[1] }
    var serverB: Store { stores[2] }
    var centreClock: Clock { clocks[0] }
    var clockA: Clock { clocks[1] }
    var clockB: Clock { clocks[2] }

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
        try await sync(serverA, serverB)
    }

    func pass(days: UInt64) { for clock in clocks { clock.advance(days: days) } }

    func sync(_ servers: Store...) async throws {
        for server in servers { _ = try await server.reconcile(with: centre) }
    }

    /// Runs retention on `servers`. Each assumes that it has received all writes of every server
    /// except `outOfSync`.
    func purge(_ servers: Store..., outOfSync: Store? = nil) throws {
        for server in servers {
            var conditions = PurgeConditions()
            (conditions.now, conditions.isClockConfirmed) = (server.reader.nowMs, true)
            conditions.syncedOrDeparted = Set(
                stores.filter { $0 !== outOfSync }.map(\.reader.author.node))
            var purger = Purger(server.writer)
            try purger.run(conditions) {}
        }
    }

    /// Server A's first commit in `carts`. Call this before its record is superseded.
    func firstCommit() throws -> Commit {
        try #require(try serverA.allCommits(of: carts).first?.commits.first)
    }

    /// Sends the centre that commit again, as a server of 0.4.0 does for an acknowledgement.
    ///
    /// - Returns: Whether the centre could then acknowledge it.
    func resend(_ commit: Commit) async throws -> Bool {
        let log = LogName(scope: carts, author: serverA.reader.author)
        #expect(commit.records.count == 1)
        _ = try await centre.receive(
            CommitsMessage(
                scope: carts, author: log.author, after: 0, through: 0, commits: [commit]))
        return if case .found = try centre.reader.logs.completeCommit(at: 1, of: log) { true } else
        { false }
    }

    /// Forges a purge list with the centre's key. Each dot (an author and a sequence number) names
    /// a record to remove. With a `writtenCount` of 0, servers obey without waiting for more
    /// records.
    func forge(_ dots: [Dot], in scope: Scope) async throws {
        let sets = Dictionary(grouping: dots, by: \.author).mapValues {
            SequenceSet($0.map { $0.sequence...$0.sequence })
        }
        for request in try ScopePurgeLists(of: scope, []).writes(adding: sets, writtenCount: 0) {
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
        _ = try await fleet.serverA.put(orders, "1", "x")
        fleet.pass(days: 500)
        try await fleet.sync(fleet.serverA)
        fleet.pass(days: 99)
        try fleet.purge(fleet.centre)
        #expect(try fleet.centre.text(orders, "1") == "x")
        fleet.pass(days: 8)
        try fleet.purge(fleet.centre)
        #expect(try fleet.centre.text(orders, "1") == nil)
        // The site has not purged its copy yet, and offers the entry again.
        try await fleet.sync(fleet.serverA)
        #expect(try fleet.centre.text(orders, "1") == nil)
        #expect(fleet.centre.reader.statistics.counts.purgedOnArrival > 0)
        try fleet.purge(fleet.serverA)
        #expect(try fleet.serverA.root(of: orders) == fleet.centre.root(of: orders))
    }

    @Test func `an entry from a clock that is far ahead expires on time`() async throws {
        let fleet = try await Fleet()
        fleet.clockB.advance(days: 10_000)
        _ = try await fleet.serverB.put(orders, "1", "x")
        try await fleet.sync(fleet.serverB, fleet.serverA)
        fleet.pass(days: 99)
        try fleet.purge(fleet.centre)
        #expect(try fleet.centre.text(orders, "1") == "x")
        fleet.pass(days: 8)
        try fleet.purge(fleet.centre)
        try await fleet.sync(fleet.serverA)
        try fleet.purge(fleet.serverA)
        for store in [fleet.centre, fleet.serverA] { #expect(try store.text(orders, "1") == nil) }
    }

    @Test func `retention still works after the centre's clock was far ahead`() async throws {
        let fleet = try await Fleet()
        _ = try await fleet.serverB.put(carts, "k", "x")
        fleet.centreClock.advance(days: 10_000)
        try await fleet.sync(fleet.serverB)
        fleet.centreClock.milliseconds.store(fleet.clockA.now, ordering: .relaxed)
        _ = try await fleet.serverA.put(orders, "1", "x")
        fleet.pass(days: 500)
        try await fleet.sync(fleet.serverA)
        for (days, value) in [(0, "x"), (99, "x"), (8, nil)] as [(UInt64, String?)] {
            fleet.pass(days: days)
            try fleet.purge(fleet.centre)
            #expect(try fleet.centre.text(orders, "1") == value)
        }
        // The change feed's notice of the removal is itself deleted after 30 days.
        func notice() throws -> FeedPosition? {
            try fleet.centre.reader.read { try $0.lastRemovals(of: nil, through: .end, limit: 1) }
                .values.first
        }
        #expect(try notice() != nil)
        fleet.pass(days: 31)
        try fleet.purge(fleet.centre)
        #expect(try notice() == nil)
    }

    @Test func `a forged purge list cannot remove a recent entry`() async throws {
        let fleet = try await Fleet()
        let receipt = try await fleet.serverA.put(orders, "1", "x")
        try await fleet.forge([receipt.dot!], in: orders)
        try await fleet.sync(fleet.serverA, fleet.serverB)
        try fleet.purge(fleet.centre, fleet.serverA, fleet.serverB)
        for store in fleet.stores { #expect(try store.text(orders, "1") == "x") }
    }

    @Test func `revoking the centre restores the values that its list hid`() async throws {
        let fleet = try await Fleet()
        let receipt = try await fleet.serverA.put(carts, "k", "x")
        // Note where the centre's logs end now. The revocation will discard only later writes.
        let cutoffsBeforeForgery = try fleet.serverA.writer.revocations.planCutoffs(
            of: fleet.centre.reader.author.node, before: nil
        ).map(\.cutoff)
        try await fleet.forge([receipt.dot!], in: carts)
        try await fleet.sync(fleet.serverA)
        try fleet.purge(fleet.serverA)
        #expect(try fleet.serverA.text(carts, "k") == nil)
        // A listed value is only hidden at first, and is removed after 30 days.
        fleet.pass(days: 29)
        try fleet.purge(fleet.serverA)
        let revocation = Revocation(
            of: fleet.centre.reader.author.node, created: fleet.centreClock.now, reason: "stolen",
            cutoffs: cutoffsBeforeForgery, serials: [], key: fleet.mesh.revoke,
            mesh: fleet.mesh.root.meshID)
        await withCheckedContinuation { done in
            fleet.serverA.writer.revocations.add(revocation) { _ in done.resume() }
        }
        try fleet.purge(fleet.serverA)
        // That run has noticed that the list is gone. Hidden values are restored 60 seconds later.
        fleet.clockA.milliseconds.add(60_000, ordering: .relaxed)
        try fleet.purge(fleet.serverA)
        #expect(try fleet.serverA.text(carts, "k") == "x")
    }

    @Test func `a tombstone stays until the deleted value's author is in sync`() async throws {
        let fleet = try await Fleet()
        _ = try await fleet.serverB.put(carts, "k", "x")
        try await fleet.sync(fleet.serverB, fleet.serverA)
        try await fleet.serverA.delete(carts, "k")
        try await fleet.sync(fleet.serverA)
        fleet.pass(days: 101)
        try fleet.purge(fleet.centre, outOfSync: fleet.serverB)
        // The one remaining record is the tombstone.
        #expect(try fleet.centre.reader.liveCount(in: carts) == 1)
        fleet.pass(days: 8)
        try fleet.purge(fleet.centre)
        #expect(try fleet.centre.reader.liveCount(in: carts) == 0)

        try await fleet.sync(fleet.serverB)
        #expect(try fleet.centre.text(carts, "k") == nil)
        try fleet.purge(fleet.serverB)
        #expect(try fleet.serverB.text(carts, "k") == nil)
        #expect(try fleet.serverB.root(of: carts) == fleet.centre.root(of: carts))
    }

    @Test(arguments: [false, true])
    func `a resent commit does not revive a deleted value`(isTombstonePurged: Bool) async throws {
        let fleet = try await Fleet()
        _ = try await fleet.serverA.put(carts, "k", "x")
        let first: Commit = try fleet.firstCommit()
        try await fleet.serverA.delete(carts, "k")
        try await fleet.sync(fleet.serverA)
        fleet.pass(days: isTombstonePurged ? 101 : 1)
        try fleet.purge(fleet.centre)
        #expect(try await fleet.resend(first) == !isTombstonePurged)
        #expect(try fleet.centre.reader.liveCount(in: carts) == (isTombstonePurged ? 0 : 1))
        #expect(try fleet.centre.text(carts, "k") == nil)
    }

    @Test func `a resent value is current only until its successor arrives`() async throws {
        let fleet = try await Fleet()
        _ = try await fleet.serverA.put(carts, "k", "old")
        let first: Commit = try fleet.firstCommit()
        _ = try await fleet.serverB.reconcile(with: fleet.serverA)
        _ = try await fleet.serverB.put(carts, "k", "new")
        _ = try await fleet.serverB.reconcile(with: fleet.serverA)
        let tail: StreamRequest = .tail(carts, fleet.serverA.reader.author, after: 0)
        for message in try fleet.serverA.reader.streams.next(tail).messages {
            _ = try await fleet.centre.receive(message)
        }
        #expect(try await fleet.resend(first))
        #expect(try fleet.centre.text(carts, "k") == "old")
        try await fleet.sync(fleet.serverA)
        #expect(try fleet.centre.text(carts, "k") == "new")
        #expect(try fleet.centre.reader.liveCount(in: carts) == 1)
    }

    @Test func `an erasure removes unsent and postdated values but no later write`() async throws {
        let fleet = try await Fleet()
        fleet.clockB.advance(days: 1000)
        let future = try await fleet.serverB.put(carts, "ann", "future")
        _ = try await fleet.serverA.put(carts, "ann", "unsent")
        let first: Commit = try fleet.firstCommit()
        _ = try await fleet.serverA.put(carts, "anna", "another key")
        fleet.centreClock.advance(days: 1)
        let mesh = fleet.mesh.root.meshID
        // An erasure is an operator's order to remove a key's versions up to the time `before`. The
        // postdated version has a later timestamp, so `cutoffs` names that version explicitly.
        let erasure = try Erasure(
            of: [Erasure.Target(key: RecordKey("ann"), in: carts, mesh: mesh)], in: carts,
            before: fleet.centreClock.now, cutoffs: Context([future.dot!]), key: fleet.mesh.enrol,
            mesh: mesh)
        _ = try await fleet.centre.writer.write(
            WriteRequest(
                scope: Erasure.scope(for: carts),
                writes: [Write(.put, erasure.key, body: erasure.encoded)]))
        try await fleet.sync(fleet.serverA, fleet.serverB)
        #expect(try await !fleet.resend(first))
        for store in fleet.stores {
            for (scope, set) in try Eraser(store.writer).pending() {
                try Eraser(store.writer).removeRows(of: scope, set) {}
            }
            #expect(try store.reader.get(RecordKey("ann"), in: carts) == nil)
            #expect(try store.text(carts, "anna") == "another key")
        }
        // This server's clock is still a day short of `before`, yet its new write must survive.
        _ = try await fleet.serverA.put(carts, "ann", "new")
        try await fleet.sync(fleet.serverA)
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
        let listWrites = try lists.writes(adding: long, writtenCount: 7).flatMap(\.first.writes)
        #expect(
            try listWrites.map {
                try PurgeList(decoding: $0.body).logs[WriterGeneration(1)]?.ranges
            }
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
            try lists.writes(adding: Dictionary(uniqueKeysWithValues: many), writtenCount: 0)
        }
    }

    /// The example of the article `Purging`.
    @Test func `a purge list has the documented encoding`() throws {
        let bytes = Hex.decode("01ac020107000000000000000200020502")!
        var list = PurgeList()
        list.add(SequenceSet([10...12, 1...2, 3...3]), of: WriterGeneration(7))
        list.writtenCount = 300
        #expect(list.encoded == bytes)
        #expect(try PurgeList(decoding: bytes) == list)
        for count in bytes.indices {
            #expect(throws: WireError.self) { try PurgeList(decoding: Array(bytes[..<count])) }
        }
        let overflowingRange = Hex.decode("0100010700000000000000" + "01ffffffffffffffffff0100")!
        #expect(throws: WireError.self) { try PurgeList(decoding: overflowingRange) }
    }
}
