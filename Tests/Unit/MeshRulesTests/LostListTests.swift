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

/// Tests what happens to purged records when the server that ordered the purge is revoked.
///
/// A central server (a *centre*) writes *purge lists*, which name the obsolete records that all
/// servers remove. A list names a record by its `Dot`: the author and a sequence number. A server
/// first hides a listed value, and deletes the row after a grace period of 30 days.
///
/// Revoking a centre discards its lists, so a stale replica could bring purged records back. A site
/// server prevents that with a *relist request*, which asks another centre to list the records
/// again. The request names only records that the site server itself knows to be obsolete. Any
/// other hidden value is restored after a timeout of 60 seconds, because the list may have been
/// forged. The tests therefore follow a revocation with a few steps of 60 seconds: servers notice
/// the loss in the first step, and their timers expire in the later steps.
@Suite final class `Lost purge lists` {
    private final class Clock: Sendable {
        let milliseconds = Atomic<UInt64>(1_700_000_000_000)
    }

    /// Holds append-only entries, which are purged after the retention period of 100 days.
    private let orders = Scope("orders@site/s1")!
    /// Holds mutable values, which are purged 100 days after their deletion.
    private let carts = Scope("carts@site/s1")!
    /// In seconds.
    private let day: UInt64 = 86_400
    private let mesh: TestMesh
    private let clock: Clock
    /// The centre that gets revoked.
    private let oldCentre: Store
    private let newCentre: Store
    private var siteServer: Store
    /// Another server of the same site, which misses the purge in most tests.
    private let staleServer: Store

    init() async throws {
        let (mesh, clock) = (try TestMesh(), Clock())
        func open(_ name: String, site: String) throws -> Store {
            try mesh.store(
                mesh.identity(name, site: site, central: site == "hq"),
                clock: { clock.milliseconds.load(ordering: .relaxed) })
        }
        (self.mesh, self.clock) = (mesh, clock)
        (oldCentre, newCentre) = (try open("first", site: "hq"), try open("second", site: "hq"))
        (siteServer, staleServer) = (try open("a", site: "s1"), try open("b", site: "s1"))
        try await defineNamespace("orders", .log, retention: "100d")
        try await defineNamespace("carts", .register, retention: "100d")
        try await purgeAndSync(newCentre, oldCentre, siteServer, staleServer)
    }

    deinit { for store in [oldCentre, newCentre, siteServer, staleServer] { store.close() } }

    private func defineNamespace(_ name: String, _ merge: MergeKind, retention period: String)
        async throws
    {
        let write = try mesh.define(
            name, NamespacePolicy(audience: .site, writers: .site, merge: merge),
            retention: .period(RetentionPeriod(period)!), created: newCentre.reader.nowMs)
        _ = try await newCentre.writer.write(
            WriteRequest(scope: NamespacePolicy.scope, writes: [write]))
    }

    /// Advances the clock, and then lets each of `servers` purge and sync with the first of them.
    /// All other servers are offline. There are three rounds, so that a request can be sent,
    /// answered and acted on.
    private func purgeAndSync(after seconds: UInt64 = 0, _ servers: Store...) async throws {
        clock.milliseconds.add(seconds * 1000, ordering: .relaxed)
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

    /// Delivers a revocation of `oldCentre` to `servers`, which then discard all its writes.
    private func revokeOldCentre(at servers: Store...) async throws {
        let revocation = Revocation(
            of: oldCentre.reader.author.node, created: siteServer.reader.nowMs, reason: "stolen",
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

    /// Makes `oldCentre` list a record that is not obsolete, as a thief with its key could.
    private func forgeList(naming dot: Dot) async throws {
        for request in try ScopePurgeLists(of: carts, []).writes(
            adding: sequencesByAuthor(dot), writtenCount: 0)
        {
            _ = try await oldCentre.writer.write(request)
        }
    }

    /// The number of relist requests that `siteServer` holds. They are records in the site's status
    /// scope, which `CopyCodec.statusScope` returns.
    private func relistRequestCount() throws -> Int {
        try siteServer.reader.list(
            CopyCodec.statusScope(at: "s1"), prefix: [], after: nil, limit: .max
        )
        .count
    }

    /// Writes a cart and an order, deletes the cart, and lets `oldCentre` purge both. Afterwards
    /// `staleServer` still has both values, and no other server has a row or a tombstone for them.
    private func purgeWhileStaleServerIsOffline() async throws {
        for scope in [carts, orders] { _ = try await siteServer.put(scope, "k", "x") }
        try await purgeAndSync(oldCentre, siteServer, staleServer)
        try await siteServer.delete(carts, "k")
        // Outlast the retention period of 100 days, and then the grace period of 30 days.
        for days: UInt64 in [0, 101, 31] {
            try await purgeAndSync(after: days * day, oldCentre, siteServer)
        }
        #expect(
            try siteServer.reader.liveCount(in: carts) + siteServer.reader.liveCount(in: orders)
                == 0)
    }

    /// Expects the unrevoked servers to hold `value` under the key "k" (nil for no value), and to
    /// have equal root hashes. No relist request may remain open.
    private func expectValue(_ value: String?, in scopes: Scope...) throws {
        for scope in scopes {
            #expect(
                try [newCentre, siteServer, staleServer].map { try $0.text(scope, "k") } == [
                    value, value, value,
                ])
            #expect(
                try Set([newCentre, siteServer, staleServer].map { try $0.root(of: scope) }).count
                    == 1)
        }
        #expect(try relistRequestCount() == 0)
    }

    @Test(arguments: [false, true])
    func `a new centre lists purged records again at a site's request`(newCentreHasSeenLists: Bool)
        async throws
    {
        try await purgeWhileStaleServerIsOffline()
        if newCentreHasSeenLists { try await purgeAndSync(newCentre, siteServer) }
        try await revokeOldCentre(at: newCentre, siteServer)
        for _ in 0..<2 { try await purgeAndSync(after: 60, newCentre, siteServer) }
        try await purgeAndSync(after: day, newCentre, siteServer, staleServer)
        try expectValue(nil, in: carts, orders)
    }

    @Test func `a site without a centre refuses a purged value, even after a restart`() async throws
    {
        try await purgeWhileStaleServerIsOffline()
        try await revokeOldCentre(at: siteServer)
        _ = try await staleServer.reconcile(with: siteServer)
        #expect(try siteServer.text(carts, "k") == nil)
        for _ in 0..<2 { try await purgeAndSync(after: day, siteServer) }
        siteServer.close()
        let identity = siteServer.reader.identity
        // Drop the reference to the closed store before its files are opened again.
        siteServer = staleServer
        siteServer = try mesh.store(
            identity, clock: { [clock] in clock.milliseconds.load(ordering: .relaxed) })
        _ = try await staleServer.reconcile(with: siteServer)
        #expect(try siteServer.text(carts, "k") == nil)
    }

    /// `newCentre` never saw the lists, and receives the stale cart before the relist request. It
    /// cannot tell the cart from a value that a thief has hidden, so it keeps the cart. The manual
    /// documents this exception to its guarantees.
    @Test func `a purged value returns if it reaches a new centre first`() async throws {
        try await purgeWhileStaleServerIsOffline()
        try await revokeOldCentre(at: newCentre, siteServer)
        try await purgeAndSync(newCentre, staleServer)
        for _ in 0..<4 { try await purgeAndSync(after: 60, newCentre, siteServer, staleServer) }
        try expectValue("x", in: carts)
    }

    /// Only `staleServer` keeps the value. No server has seen a deletion, so all accept it back.
    @Test func `a value purged by a forged list returns when the forger is revoked`() async throws {
        let receipt = try await siteServer.put(carts, "k", "x")
        try await purgeAndSync(oldCentre, newCentre, siteServer, staleServer)
        try await forgeList(naming: #require(receipt.dot))
        // Outlast the grace period, and then the week between the centre's updates of its lists.
        for days: UInt64 in [0, 31, 8] {
            try await purgeAndSync(after: days * day, oldCentre, newCentre, siteServer)
        }
        #expect(try siteServer.text(carts, "k") == nil)
        try await revokeOldCentre(at: newCentre, siteServer)
        for _ in 0..<3 { try await purgeAndSync(after: 60, newCentre, siteServer, staleServer) }
        try expectValue("x", in: carts)
    }

    @Test func `a forged list entry is undone even if another centre has copied it`() async throws {
        _ = try await siteServer.put(carts, "old", "x")
        try await siteServer.delete(carts, "old")
        let receipt = try await siteServer.put(carts, "k", "x")
        for days: UInt64 in [0, 90] {
            try await purgeAndSync(after: days * day, newCentre, siteServer, staleServer)
        }
        try await forgeList(naming: #require(receipt.dot))
        try await purgeAndSync(newCentre, oldCentre, siteServer, staleServer)
        // The tombstone of "old" becomes 101 days old, so `newCentre` adds it to the list. That
        // version of the list is signed by `newCentre`, and includes the forged entry for "k".
        try await purgeAndSync(after: 11 * day, newCentre, siteServer, staleServer)
        #expect(try newCentre.reader.liveCount(in: carts) == 0)
        try await revokeOldCentre(at: newCentre)
        for _ in 0..<3 { try await purgeAndSync(after: 60, newCentre, siteServer, staleServer) }
        try expectValue("x", in: carts)
    }

    @Test func `a revoked list does not hide a later write that it named in advance`() async throws
    {
        try await purgeWhileStaleServerIsOffline()
        for days: UInt64 in [0, 31] {
            try await purgeAndSync(after: days * day, newCentre, siteServer, staleServer)
        }
        let last = try #require(await siteServer.put(carts, "other", "x").dot)
        try await forgeList(naming: Dot(author: last.author, sequence: last.sequence + 1))
        try await purgeAndSync(newCentre, oldCentre, siteServer, staleServer)
        try await revokeOldCentre(at: newCentre)
        for _ in 0..<3 { try await purgeAndSync(after: 60, newCentre, siteServer, staleServer) }
        _ = try await siteServer.put(carts, "k", "new")
        try await purgeAndSync(newCentre, siteServer, staleServer)
        try expectValue("new", in: carts)
    }

    /// Here `staleServer` is stolen. It sends a request for a live value, and a malformed request.
    @Test func `a forged relist request cannot purge a live value`() async throws {
        let dot = try #require(await siteServer.put(carts, "k", "x").dot)
        try await revokeOldCentre(at: newCentre)
        let writes = [
            try RelistRequest(firstOf: DotSet(sequencesByAuthor(dot)), in: carts).write(
                by: staleServer.reader.author.node),
            Write(.put, try RecordKey("purged/junk"), body: [1]),
        ]
        _ = try await staleServer.writer.write(
            WriteRequest(scope: CopyCodec.statusScope(at: "s1"), writes: writes))
        for _ in 0..<2 { try await purgeAndSync(after: 60, newCentre, siteServer, staleServer) }
        try expectValue("x", in: carts)
    }

    @Test func `a relist request is answered even if another overflows its list`() async throws {
        try await purgeWhileStaleServerIsOffline()
        try await revokeOldCentre(at: newCentre, siteServer)
        try await purgeAndSync(newCentre, siteServer)
        try await purgeAndSync(after: 60, siteServer)
        _ = try await siteServer.reconcile(with: newCentre)
        // There is one relist request for the carts and one for the orders.
        #expect(try relistRequestCount() == 2)

        // Fill the carts' list to its size limit, so that the request for the carts cannot be
        // granted. The filler is invented writer generations (IDs of logs) of `siteServer`. They
        // keep the low bits of the real generation, because those bits select the list.
        var (fullList, generationCount) = (PurgeList(), UInt64(0))
        let bytesPerGeneration = 11
        while true {
            let freeSlots = (Record.bodyBytesMax - fullList.encoded.count) / bytesPerGeneration
            if freeSlots <= 0 { break }
            // The size of a generation is an estimate, so fill half the space and measure again.
            for _ in 0..<max(1, freeSlots / 2) {
                generationCount += 1
                fullList.add(
                    SequenceSet([1...1]),
                    of: WriterGeneration(
                        siteServer.reader.author.generation.value ^ (generationCount << 16)))
            }
        }
        let key = PurgeList.key(
            of: LogName(scope: carts, author: siteServer.reader.author), containing: 1)
        let write = Write(.put, key, contentType: PurgeList.contentType, body: fullList.encoded)
        _ = try await newCentre.writer.write(
            WriteRequest(scope: PurgeList.scope(for: carts), writes: [write]))
        await #expect(throws: ScopePurgeLists.Overflow.self) {
            try await self.purgeAndSync(self.newCentre)
        }
        let openRequests = try newCentre.reader.list(
            CopyCodec.statusScope(at: "s1"), prefix: [], after: nil, limit: .max)
        #expect(
            try openRequests.map(\.key) == [
                RelistRequest.key(of: carts, by: siteServer.reader.author.node)
            ]
        )
    }

    /// This index reads the change feed only when queried. The feed keeps the notice of a removal
    /// for 30 days, so the notice is gone by the time of the second query.
    @Test func `a query index drops a purged record even if it missed the removal`() async throws {
        let index = FieldIndex(of: siteServer.reader, path: nil)
        var query = Query("carts", at: .all)
        query.wantsTotal = true
        _ = try await siteServer.put(carts, "k", "x")
        #expect(try await index.execute(query, timeout: .seconds(600)).total == 1)
        try await purgeWhileStaleServerIsOffline()
        try await purgeAndSync(after: 31 * day, oldCentre, siteServer)
        #expect(try await index.execute(query, timeout: .seconds(600)).total == 0)
    }

    @Test func `extending the retention period does not bring a purged order back`() async throws {
        try await purgeWhileStaleServerIsOffline()
        try await defineNamespace("orders", .log, retention: "1000d")
        try await purgeAndSync(newCentre, siteServer, staleServer)
        try expectValue(nil, in: orders)
    }
}
