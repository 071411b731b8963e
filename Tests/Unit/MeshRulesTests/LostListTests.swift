// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshIndex
import MeshQuery
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Synchronization
import Testing

/// The centre writes *purge lists*, which name the obsolete records that all servers remove. A
/// server first hides a listed record, and deletes its row after an undo period of 30 days.
/// Revoking a central server invalidates its lists, so a stale replica could bring purged records
/// back. To prevent that, a site server sends a *relist request*, which asks the centre to list
/// them again.
///
/// `first` is the central server that gets revoked, and `second` is its successor. `siteServer` and
/// `stale` are the servers of one site. Both namespaces have a retention period of 100 days.
@Suite final class `Lost purge lists` {
    private final class Clock: Sendable {
        let now = Atomic<UInt64>(1_700_000_000_000)
    }

    private let orders = Scope("orders@site/s1")!
    private let carts = Scope("carts@site/s1")!
    private let day: UInt64 = 86_400
    private let mesh: TestMesh
    private let clock: Clock
    private let first: Store
    private let second: Store
    private var siteServer: Store
    private let stale: Store

    init() async throws {
        let (mesh, clock) = (try TestMesh(), Clock())
        func open(_ name: String, site: String) throws -> Store {
            try mesh.store(
                mesh.identity(name, site: site, central: site == "hq"),
                clock: { clock.now.load(ordering: .relaxed) })
        }
        (self.mesh, self.clock) = (mesh, clock)
        (first, second) = (try open("first", site: "hq"), try open("second", site: "hq"))
        (siteServer, stale) = (try open("a", site: "s1"), try open("b", site: "s1"))
        try await define("orders", .log, "100d")
        try await define("carts", .register, "100d")
        try await settle(second, first, siteServer, stale)
    }

    deinit { for store in [first, second, siteServer, stale] { store.close() } }

    private func define(_ name: String, _ merge: MergeKind, _ period: String) async throws {
        let write = try mesh.define(
            name, NamespacePolicy(audience: .site, writers: .site, merge: merge),
            retention: .period(RetentionPeriod(period)!), created: second.reader.nowMs)
        _ = try await second.writer.write(
            WriteRequest(scope: NamespacePolicy.scope, writes: [write]))
    }

    /// Advances the clock. Then, three times over, all `servers` purge and sync with `servers[0]`.
    private func settle(after seconds: UInt64 = 0, _ servers: Store...) async throws {
        clock.now.add(seconds * 1000, ordering: .relaxed)
        var conditions = PurgeConditions()
        (conditions.now, conditions.isClockConfirmed) = (siteServer.reader.nowMs, true)
        conditions.syncedOrDeparted = Set(servers.map(\.reader.author.node))
        for _ in 0..<3 {
            for server in servers {
                var purger = Purger(server.writer)
                try purger.run(conditions) {}
            }
            for server in servers.dropFirst() { _ = try await server.reconcile(with: servers[0]) }
        }
    }

    private func revokeFirst(at servers: Store...) async throws {
        let revocation = Revocation(
            of: first.reader.author.node, created: siteServer.reader.nowMs, reason: "stolen",
            cutoffs: [],
            serials: [], key: mesh.revoke, mesh: mesh.root.meshID)
        for server in servers {
            _ = try await withCheckedThrowingContinuation { done in
                server.writer.revocations.add(revocation) { done.resume(with: $0) }
            }
        }
    }

    private func sequencesByAuthor(_ dot: Dot) -> [Author: SequenceSet] {
        [dot.author: SequenceSet([dot.sequence...dot.sequence])]
    }

    /// Makes `first` list a record that is not obsolete, as a thief with its key could.
    private func forge(_ dot: Dot) async throws {
        for request in try ScopePurgeLists(of: carts, []).writes(
            adding: sequencesByAuthor(dot), frontierSum: 0)
        {
            _ = try await first.writer.write(request)
        }
    }

    /// The number of relist requests that `siteServer` holds. They are records in the site's status
    /// scope, which `CopyCodec.scope` returns.
    private func relistRequestCount() throws -> Int {
        try siteServer.reader.list(CopyCodec.scope(at: "s1"), prefix: [], after: nil, limit: .max)
            .count
    }

    /// Writes a cart and an order, deletes the cart, and purges both while `stale` is offline.
    /// Afterwards `stale` still has both, and no other server has a row or a tombstone for either.
    private func purgeWithoutStale() async throws {
        for scope in [carts, orders] { _ = try await siteServer.put(scope, "k", "x") }
        try await settle(first, siteServer, stale)
        try await siteServer.delete(carts, "k")
        // Outlast the retention period of 100 days, and then the undo period of 30 days.
        for days: UInt64 in [0, 101, 31] { try await settle(after: days * day, first, siteServer) }
        #expect(
            try siteServer.reader.liveCount(in: carts) + siteServer.reader.liveCount(in: orders)
                == 0)
    }

    /// Expects the unrevoked servers to agree on `value` for the key `k`, with no relist request
    /// left.
    private func expectValue(_ value: String?, in scopes: Scope...) throws {
        for scope in scopes {
            #expect(
                try [second, siteServer, stale].map { try $0.text(scope, "k") } == [
                    value, value, value,
                ])
            #expect(try Set([second, siteServer, stale].map { try $0.root(of: scope) }).count == 1)
        }
        #expect(try relistRequestCount() == 0)
    }

    @Test(arguments: [false, true])
    func `are written again for a site that has verified them`(hasSeenLists: Bool) async throws {
        try await purgeWithoutStale()
        if hasSeenLists { try await settle(second, siteServer) }
        try await revokeFirst(at: second, siteServer)
        for _ in 0..<2 { try await settle(after: 60, second, siteServer) }
        try await settle(after: day, second, siteServer, stale)
        try expectValue(nil, in: carts, orders)
    }

    @Test func `stay in force at a site without a centre, also after a restart`() async throws {
        try await purgeWithoutStale()
        try await revokeFirst(at: siteServer)
        _ = try await stale.reconcile(with: siteServer)
        #expect(try siteServer.text(carts, "k") == nil)
        for _ in 0..<2 { try await settle(after: day, siteServer) }
        siteServer.close()
        let identity = siteServer.reader.identity
        // Drop the reference to the closed store before its files are opened again.
        siteServer = stale
        siteServer = try mesh.store(
            identity, clock: { [clock] in clock.now.load(ordering: .relaxed) })
        _ = try await stale.reconcile(with: siteServer)
        #expect(try siteServer.text(carts, "k") == nil)
    }

    /// This is an exception in the manual's guarantees.
    @Test func `let a purged value return if it reaches a new centre first`() async throws {
        try await purgeWithoutStale()
        try await revokeFirst(at: second, siteServer)
        try await settle(second, stale)
        for _ in 0..<4 { try await settle(after: 60, second, siteServer, stale) }
        try expectValue("x", in: carts)
    }

    @Test func `do not keep a value hidden that only a forged list named`() async throws {
        let receipt = try await siteServer.put(carts, "k", "x")
        try await settle(first, second, siteServer, stale)
        try await forge(#require(receipt.dot))
        // Outlast the undo period, and then the week between the centre's updates of its lists.
        for days: UInt64 in [0, 31, 8] {
            try await settle(after: days * day, first, second, siteServer)
        }
        #expect(try siteServer.text(carts, "k") == nil)
        try await revokeFirst(at: second, siteServer)
        for _ in 0..<3 { try await settle(after: 60, second, siteServer, stale) }
        try expectValue("x", in: carts)
    }

    @Test func `lose their forged entries even if another centre has copied them`() async throws {
        _ = try await siteServer.put(carts, "old", "x")
        try await siteServer.delete(carts, "old")
        let receipt = try await siteServer.put(carts, "k", "x")
        for days: UInt64 in [0, 90] {
            try await settle(after: days * day, second, siteServer, stale)
        }
        try await forge(#require(receipt.dot))
        try await settle(second, first, siteServer, stale)
        try await settle(after: 11 * day, second, siteServer, stale)
        #expect(try second.reader.liveCount(in: carts) == 0)
        try await revokeFirst(at: second)
        for _ in 0..<3 { try await settle(after: 60, second, siteServer, stale) }
        try expectValue("x", in: carts)
    }

    @Test func `do not hide future records that a forged list named`() async throws {
        try await purgeWithoutStale()
        for days: UInt64 in [0, 31] {
            try await settle(after: days * day, second, siteServer, stale)
        }
        let last = try #require(await siteServer.put(carts, "other", "x").dot)
        try await forge(Dot(author: last.author, sequence: last.sequence + 1))
        try await settle(second, first, siteServer, stale)
        try await revokeFirst(at: second)
        for _ in 0..<3 { try await settle(after: 60, second, siteServer, stale) }
        _ = try await siteServer.put(carts, "k", "new")
        try await settle(second, siteServer, stale)
        try expectValue("new", in: carts)
    }

    @Test func `cannot be invented by a stolen site server`() async throws {
        let dot = try #require(await siteServer.put(carts, "k", "x").dot)
        try await revokeFirst(at: second)
        let writes = [
            try RelistRequest(firstOf: DotSet(sequencesByAuthor(dot)), in: carts).write(
                by: stale.reader.author.node),
            Write(.put, try RecordKey("purged/junk"), body: [1]),
        ]
        _ = try await stale.writer.write(
            WriteRequest(scope: CopyCodec.scope(at: "s1"), writes: writes))
        for _ in 0..<2 { try await settle(after: 60, second, siteServer, stale) }
        try expectValue("x", in: carts)
    }

    @Test func `are written again although another request overflows its list`() async throws {
        try await purgeWithoutStale()
        try await revokeFirst(at: second, siteServer)
        try await settle(second, siteServer)
        try await settle(after: 60, siteServer)
        _ = try await siteServer.reconcile(with: second)
        // There is one relist request for the carts and one for the orders.
        #expect(try relistRequestCount() == 2)

        // Fill the carts' list to its size limit with invented writer generations of `siteServer`,
        // at about 11 bytes each. The relist request for the carts then does not fit, and stays
        // unanswered.
        var (full, count) = (PurgeList(), UInt64(0))
        while case let capacity = (Record.bodyBytesMax - full.encoded.count) / 11, capacity > 0 {
            for _ in 0..<max(1, capacity / 2) {
                count += 1
                full.add(
                    SequenceSet([1...1]),
                    of: WriterGeneration(siteServer.reader.author.generation.value ^ (count << 16)))
            }
        }
        let key = PurgeList.key(
            of: LogName(scope: carts, author: siteServer.reader.author), containing: 1)
        let write = Write(.put, key, contentType: PurgeList.contentType, body: full.encoded)
        _ = try await second.writer.write(
            WriteRequest(scope: PurgeList.scope(for: carts), writes: [write]))
        await #expect(throws: ScopePurgeLists.Overflow.self) { try await self.settle(self.second) }
        let open = try second.reader.list(
            CopyCodec.scope(at: "s1"), prefix: [], after: nil, limit: .max)
        #expect(
            try open.map(\.key) == [RelistRequest.key(of: carts, by: siteServer.reader.author.node)]
        )
    }

    @Test func `leave no row in an index that missed the removal`() async throws {
        let index = FieldIndex(of: siteServer.reader, path: nil)
        var query = Query("carts", at: .all)
        query.wantsTotal = true
        _ = try await siteServer.put(carts, "k", "x")
        #expect(try index.execute(query, timeout: .seconds(600)).total == 1)
        try await purgeWithoutStale()
        try await settle(after: 31 * day, first, siteServer)
        #expect(try index.execute(query, timeout: .seconds(600)).total == 0)
    }

    @Test func `bring no expired entry back when the retention period is extended`() async throws {
        try await purgeWithoutStale()
        try await define("orders", .log, "1000d")
        try await settle(second, siteServer, stale)
        try expectValue(nil, in: orders)
    }
}
