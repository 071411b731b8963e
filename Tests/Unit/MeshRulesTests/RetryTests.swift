// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshSQLite
import MeshStore
import MeshTesting
import MeshTrust
import Synchronization
import Testing

private let carts = Scope("carts@site/s1")!
private let sales: Scope = Scope("sales@site/s1")!

private final class Clock: Sendable {
    let milliseconds = Atomic<UInt64>(1_700_000_000_000)
}

/// Three servers of a site and the centre, with one clock. They exchange records only when told to.
/// The scope `carts` holds whole values, `cards` holds objects that merge field by field, and
/// `stock` holds counters. `reconcile` syncs two stores, and returns nil if they fail to converge.
private struct Shop {
    let mesh: TestMesh
    let centre: Store
    /// Ascending by node ID.
    var servers: [Store]
    let clock = Clock()

    init() async throws {
        let mesh = try TestMesh()
        self.mesh = mesh
        centre = try await mesh.centre([
            "carts": NamespacePolicy(audience: .site, writers: .site, merge: .register),
            "cards": NamespacePolicy(audience: .site, writers: .site, merge: .fields),
            "stock": NamespacePolicy(audience: .site, writers: .site, merge: .counter),
            "sales": NamespacePolicy(audience: .site, writers: .site, merge: .log),
        ])
        servers = try ["a", "b", "c"].map { [clock] name in
            try mesh.store(
                mesh.identity(name), clock: { clock.milliseconds.load(ordering: .relaxed) })
        }.sorted { $0.reader.author.node < $1.reader.author.node }
        try await heal()
    }

    /// Writes to the record "t", a millisecond after the last write.
    @discardableResult
    func send(
        _ effect: Write.Effect, to server: Int, idempotencyKey: String?, in scope: Scope = carts
    ) async throws -> [Receipt] {
        clock.milliseconds.add(1, ordering: .relaxed)
        return try await servers[server].writer.write(
            WriteRequest(
                scope: scope, writes: [Write(effect, try RecordKey("t"))],
                idempotency: idempotencyKey.map { ($0, Blake2b.hash(Array("\(effect)".utf8))) }))
    }

    /// Sends an attempt of one key-only request, which writes the record "t" of each scope.
    @discardableResult
    func attempt(_ writes: [(Scope, Write.Effect)], at server: Int) async throws -> [Receipt] {
        clock.milliseconds.add(1, ordering: .relaxed)
        let key = try RecordKey("t")
        let parts: [WriteRequest.Part] = writes.map {
            WriteRequest.Part(scope: $0.0, writes: [Write($0.1, key)])
        }
        let content: Digest = Blake2b.hash(Array("\(writes)".utf8))
        var request = WriteRequest(
            parts[0], Array(parts.dropFirst()), idempotency: ("event", content))
        request.identifyByKeyAlone()
        return try await servers[server].writer.write(request)
    }

    /// Subtracts 1 from the counter for each idempotency key.
    func sell(_ keys: some Sequence<String>, at server: Int) async throws {
        for key in keys {
            try await send(.increment(-1), to: server, idempotencyKey: key, in: stock)
        }
    }

    func sync(_ one: Int, _ other: Int) async throws {
        #expect(try await servers[one].reconcile(with: servers[other]) != nil)
    }

    /// Syncs all servers and the centre, as when a network partition ends.
    func heal() async throws {
        // The second round spreads the corrections that servers wrote during the first.
        for _ in 0..<2 {
            for (one, other) in [(0, 1), (1, 2), (0, 2)] { try await sync(one, other) }
            #expect(try await servers[0].reconcile(with: centre) != nil)
        }
    }

    /// Heals, and expects the same live values on every server: none for a deleted key.
    func healAndExpect(
        _ values: [String], in scope: Scope = carts, _ location: SourceLocation = #_sourceLocation
    ) async throws {
        try await heal()
        for store in servers + [centre] {
            let state = try #require(try store.reader.get(RecordKey("t"), in: scope))
            let shown = state.versions.filter { $0.record.kind == .put }
                .map { String(decoding: $0.record.body, as: UTF8.self) }
            #expect(shown == values, sourceLocation: location)
            #expect(state.hasConflict == (values.count > 1), sourceLocation: location)
        }
    }
}

private func put(_ text: String) -> Write.Effect {
    .put(contentType: "application/json", body: Array(text.utf8))
}

private func patch(_ text: String) -> Write.Effect { .patch(Array(text.utf8)) }

private func keys(_ prefix: String, _ count: Int) -> [String] {
    (0..<count).map { "\(prefix)\($0)" }
}

/// A client that fails over sends the same idempotency key to two servers that have not synced.
/// Each server's application of the write is an *attempt*. When the servers sync, they recognise
/// the duplicate and correct the result. A counter's *cell* is one server's record of it, which
/// lists its last 64 increments.
@Suite struct `A write that two servers applied` {
    @Test(arguments: [true, false], [put("paid"), .delete])
    func `loses to a write that replaced either attempt`(isDuplicateLate: Bool, next: Write.Effect)
        async throws
    {
        let shop = try await Shop()
        if !isDuplicateLate { try await shop.send(put("open"), to: 0, idempotencyKey: "a") }
        try await shop.send(put("open"), to: 1, idempotencyKey: "a")
        try await shop.send(next, to: 1, idempotencyKey: nil)
        if isDuplicateLate { try await shop.send(put("open"), to: 0, idempotencyKey: "a") }
        try await shop.healAndExpect(next == .delete ? [] : ["paid"])
    }

    @Test func `is replaced by a third server's write, also during the correction`() async throws {
        let shop = try await Shop()
        try await shop.send(put("open"), to: 1, idempotencyKey: "a")
        try await shop.send(put("paid"), to: 1, idempotencyKey: nil)
        try await shop.sync(1, 2)
        try await shop.send(put("shipped"), to: 2, idempotencyKey: nil)
        try await shop.send(put("open"), to: 0, idempotencyKey: "a")
        try await shop.sync(0, 1)
        try await shop.healAndExpect(["shipped"])
    }

    @Test func `restores a later value that it overwrote before the retry was recognised`()
        async throws
    {
        let shop = try await Shop()
        try await shop.send(put("open"), to: 1, idempotencyKey: "a")
        try await shop.send(put("paid"), to: 1, idempotencyKey: "b")
        // The centre passes on live records only.
        #expect(try await shop.centre.reconcile(with: shop.servers[1]) != nil)
        #expect(try await shop.centre.reconcile(with: shop.servers[0]) != nil)
        try await shop.send(put("open"), to: 0, idempotencyKey: "a")
        #expect(try shop.servers[0].text(carts, "t") == "open")
        try await shop.healAndExpect(["paid"])
    }

    @Test(arguments: [true, false])
    func `keeps the client's order when a paused server reverses two requests`(hasHistory: Bool)
        async throws
    {
        let shop = try await Shop()
        try await shop.send(put("open"), to: 1, idempotencyKey: "a")
        try await shop.send(put("paid"), to: 1, idempotencyKey: "b")
        try await shop.send(put("paid"), to: 0, idempotencyKey: "b")
        try await shop.send(put("open"), to: 0, idempotencyKey: "a")
        // A direct sync also carries superseded records (the history). Without `hasHistory`, the
        // servers first exchange only their live records, through the centre.
        // They take several turns, so that each also receives the other's corrections.
        for server in hasHistory ? [] : [0, 1, 0, 1, 0] {
            #expect(try await shop.centre.reconcile(with: shop.servers[server]) != nil)
        }
        try await shop.healAndExpect(["paid"])
    }

    @Test func `restores a newer value that its delayed attempt overwrote`() async throws {
        let shop = try await Shop()
        try await shop.send(put("open"), to: 1, idempotencyKey: "a")
        try await shop.send(put("paid"), to: 0, idempotencyKey: "b")
        try await shop.send(put("open"), to: 0, idempotencyKey: "a")
        // Server 0 had not seen "open", so the two conflict as they would without the retry.
        try await shop.healAndExpect(["paid", "open"])
    }

    @Test func `leaves a true conflict alone`() async throws {
        let shop = try await Shop()
        for (server, next) in [(0, "paid"), (1, "void")] {
            try await shop.send(put("open"), to: server, idempotencyKey: "a")
            try await shop.send(put(next), to: server, idempotencyKey: next)
        }
        try await shop.healAndExpect(["void", "paid"])
    }

    @Test(arguments: [
        (patch(#"{"state":"paid"}"#), [#"{"state":"paid","table":4}"#]),
        (put(#"{"note":1}"#), [#"{"note":1}"#]), (.delete, []),
    ])
    func `is replaced by a later write to the same fields`(next: Write.Effect, expected: [String])
        async throws
    {
        let shop = try await Shop()
        let first = patch(#"{"state":"open","table":4}"#)
        try await shop.send(first, to: 1, idempotencyKey: "a", in: cards)
        try await shop.send(next, to: 1, idempotencyKey: "b", in: cards)
        try await shop.send(first, to: 0, idempotencyKey: "a", in: cards)
        try await shop.healAndExpect(expected, in: cards)
    }

    @Test func `adds no fields to an object that was deleted and created again`() async throws {
        let shop = try await Shop()
        try await shop.send(patch(#"{"old":1}"#), to: 1, idempotencyKey: "a", in: cards)
        try await shop.send(.delete, to: 1, idempotencyKey: "b", in: cards)
        try await shop.send(patch(#"{"new":2}"#), to: 1, idempotencyKey: "c", in: cards)
        try await shop.send(patch(#"{"old":1}"#), to: 0, idempotencyKey: "a", in: cards)
        try await shop.send(.delete, to: 2, idempotencyKey: "b", in: cards)
        try await shop.healAndExpect([#"{"new":2}"#], in: cards)
    }

    /// The arguments count the further decrements at the servers with the lower and the higher ID.
    @Test(.enabled(if: runsSlowTests), arguments: [(0, 0), (70, 0), (0, 70), (150, 150)])
    func `counts once, however many increments follow`(lower: Int, higher: Int) async throws {
        let shop = try await Shop()
        for (server, count) in [(0, lower), (1, higher)] {
            try await shop.sell(keys("both", 3) + keys("own\(server)-", count), at: server)
        }
        // The 3 shared decrements count once. Another 70 at each server then make that 143.
        try await shop.healAndExpect(["{\"value\":\(-3 - lower - higher)}"], in: stock)
        for server in 0..<2 { try await shop.sell(keys("more\(server)-", 70), at: server) }
        try await shop.healAndExpect(["{\"value\":\(-143 - lower - higher)}"], in: stock)
    }

    /// Server 1 restarts as if restored from a backup. It counts as catching up with its peers from
    /// `accessScopes.start` until `accessScopes.finish`.
    @Test func `counts once if a neighbour forgets the write during a catch-up`() async throws {
        var shop = try await Shop()
        for server in 0..<2 { try await shop.sell(["both"], at: server) }
        let identity = shop.servers[1].reader.identity
        shop.servers[1].close()
        shop.servers[1] = try shop.mesh.store(identity, clock: { 1_700_000_001_000 })
        shop.servers[1].reader.accessScopes.start(isNewOrRestored: true, isEmpty: false)
        try await shop.sell(keys("own", 64), at: 0)
        try await shop.sync(0, 1)
        #expect(try shop.servers[1].text(stock, "t") == #"{"value":-65}"#)
        // These 64 duplicates push the decrement "both" out of server 0's cell.
        try await shop.sell(keys("more", 64), at: 1)
        try await shop.sell(keys("more", 64) + keys("last", 64), at: 0)
        for _ in 0..<2 { try await shop.sync(0, 1) }
        // There are 1 + 3 × 64 = 193 distinct decrements. "both" counts twice for now, because
        // server 1 postpones cancelling its duplicate until it has caught up.
        #expect(try shop.servers[1].text(stock, "t") == #"{"value":-194}"#)
        shop.servers[1].reader.accessScopes.finish()
        shop.servers[1].writer.retries.reconcileDeferred()
        shop.servers[1].writer.waitUntilIdle()
        #expect(try shop.servers[1].text(stock, "t") == #"{"value":-193}"#)
        try await shop.healAndExpect([#"{"value":-193}"#], in: stock)
    }

    /// A cell lists its last 64 increments, so 70 further ones make it forget the retry.
    @Test(arguments: [(0, true), (70, true), (70, false)])
    func `counts once if a server loses its first attempt and applies the retry`(
        further: Int, isCatchingUp: Bool
    ) async throws {
        var shop = try await Shop()
        let identity = shop.servers[1].reader.identity
        let path = shop.mesh.path(identity)
        try await shop.sell(["saved"], at: 1)
        shop.servers[1].close()
        try FileManager.default.copyItem(atPath: path, toPath: path + ".backup")
        shop.servers[1] = try shop.mesh.store(identity, clock: { 1_700_000_001_000 })
        try await shop.sell(["retried", "not-retried"], at: 1)
        try await shop.heal()
        shop.servers[1].close()
        try SQLiteRestore.endWriterGeneration(path + ".backup")
        shop.servers[1] = try Store(
            path: path + ".backup", identity: identity, lock: nil,
            wallMilliseconds: { 1_700_000_002_000 })
        shop.servers[1].reader.accessScopes.start(isNewOrRestored: true, isEmpty: false)
        try await shop.sell(["retried"] + keys("further", further), at: 1)
        if !isCatchingUp { shop.servers[1].reader.accessScopes.finish() }
        // The decrements "saved", "retried" and "not-retried" each count once.
        try await shop.healAndExpect(["{\"value\":\(-3 - further)}"], in: stock)
        // The server now merges its two cells, and the retry leaves both recent lists.
        shop.servers[1].reader.accessScopes.finish()
        try await shop.sell(keys("later", 70), at: 1)
        try await shop.healAndExpect(["{\"value\":\(-3 - 70 - further)}"], in: stock)
    }

    @Test(.enabled(if: runsSlowTests))
    func `counts once when three servers share more increments than a cell lists`() async throws {
        let shop = try await Shop()
        for server in 0..<3 { try await shop.sell(keys("all", 150), at: server) }
        try await shop.healAndExpect([#"{"value":-150}"#], in: stock)
    }

    /// Both servers apply the decrement "both". While `returning` is cut off, `busy` applies 70
    /// more, so its last cell no longer lists "both". Only `busy` can then see the duplicate.
    @Test(arguments: [0, 1])
    func `counts once when only one server can notice`(returning: Int) async throws {
        let shop = try await Shop()
        let busy = 1 - returning
        try await shop.sell(["both"], at: returning)
        try await shop.sell(["both"] + keys("own", 70), at: busy)
        // The centre passes on the last cell only.
        for server in [busy, returning] {
            #expect(try await shop.centre.reconcile(with: shop.servers[server]) != nil)
        }
        try await shop.healAndExpect([#"{"value":-71}"#], in: stock)
    }

    @Test(arguments: [true, false])
    func `counts once when both learn of each other through the centre`(restarts: Bool)
        async throws
    {
        var shop = try await Shop()
        for server in [0, 1] {
            try await shop.sell(["both"] + keys("own\(server)-", 70), at: server)
        }
        for server in [0, 1, 0] {
            #expect(try await shop.centre.reconcile(with: shop.servers[server]) != nil)
        }
        // Each server has subtracted 71. The shared decrement counts twice until they sync
        // directly.
        #expect(try shop.servers[0].text(stock, "t") == #"{"value":-142}"#)
        for server in restarts ? [0, 1] : [] {
            let identity = shop.servers[server].reader.identity
            shop.servers[server].close()
            shop.servers[server] = try shop.mesh.store(identity, clock: { 1_700_000_001_000 })
        }
        try await shop.healAndExpect([#"{"value":-141}"#], in: stock)
        #expect(shop.servers.allSatisfy { $0.reader.historyGaps.isEmpty })
        #expect(shop.servers.allSatisfy { $0.reader.statistics.counts.retriesUnverified == 0 })
    }

    /// A history gap is a range of a neighbour's counter log whose superseded cells this server has
    /// not seen. They are normally fetched later, to search them for duplicates.
    @Test func `is not searched for in history gaps that a restored backup contains`() async throws
    {
        var shop = try await Shop()
        for server in [0, 1] {
            try await shop.sell(["both"] + keys("own\(server)-", 70), at: server)
        }
        for server in [0, 1, 0] {
            #expect(try await shop.centre.reconcile(with: shop.servers[server]) != nil)
        }
        #expect(shop.servers[1].reader.historyGaps.count == 1)
        let identity = shop.servers[1].reader.identity
        shop.servers[1].close()
        try SQLiteRestore.endWriterGeneration(shop.mesh.path(identity))
        shop.servers[1] = try shop.mesh.store(identity, clock: { 1_700_000_001_000 })
        #expect(shop.servers[1].reader.historyGaps.isEmpty)
    }

    /// A server remembers a limited number of idempotency keys (the window). If a peer's write is
    /// older than those, it cannot be checked for duplication, and `retriesUnverified` grows.
    @Test(arguments: [carts, stock])
    func `is counted as unverified if it arrives after the idempotency window`(scope: Scope)
        async throws
    {
        var shop = try await Shop()
        let effect = scope == stock ? .increment(1) : put("open")
        try await shop.send(effect, to: 0, idempotencyKey: "a", in: scope)
        try await shop.send(effect, to: 1, idempotencyKey: "b", in: scope)
        // As if server 1 had taken a full window of requests meanwhile.
        let identity = shop.servers[1].reader.identity
        shop.servers[1].close()
        try shop.mesh.corrupt(
            identity, "UPDATE idempotency SET number = number + 250000 WHERE number > 0")
        shop.servers[1] = try shop.mesh.store(identity, clock: { 1_700_000_001_000 })
        try await shop.sync(0, 1)
        #expect(shop.servers[1].reader.statistics.counts.retriesUnverified == 1)
        #expect(shop.servers[0].reader.statistics.counts.retriesUnverified == 0)
    }

    @Test func `is counted as unverified if its stored response is unreadable`() async throws {
        var shop = try await Shop()
        try await shop.send(put("open"), to: 0, idempotencyKey: "a")
        let identity = shop.servers[0].reader.identity
        shop.servers[0].close()
        try shop.mesh.corrupt(identity, "UPDATE idempotency SET request = x'00'")
        shop.servers[0] = try shop.mesh.store(identity, clock: { 1_700_000_001_000 })
        try await shop.send(put("open"), to: 0, idempotencyKey: "a")
        #expect(shop.servers[0].reader.statistics.counts.retriesUnverified == 1)
    }

    @Test(arguments: [carts, stock])
    func `is counted as unverified if the server may no longer write a correction`(scope: Scope)
        async throws
    {
        let shop = try await Shop()
        let effect = scope == stock ? .increment(1) : put("open")
        try await shop.send(effect, to: 0, idempotencyKey: "a", in: scope)
        try await shop.send(effect, to: 1, idempotencyKey: "a", in: scope)
        if scope == carts { try await shop.send(put("paid"), to: 1, idempotencyKey: "b") }
        let policy = NamespacePolicy(
            audience: .site, writers: .central, merge: scope == stock ? .counter : .register)
        let change = try shop.mesh.define(scope.namespace, policy, created: 1_700_000_001_000)
        _ = try await shop.centre.writer.write(
            WriteRequest(scope: NamespacePolicy.scope, writes: [change]))
        #expect(try await shop.servers[1].reconcile(with: shop.centre) != nil)
        try await shop.sync(0, 1)
        let counts = shop.servers[1].reader.statistics.counts
        #expect(counts.retriesReconciled == 0 && counts.retriesUnverified > 0)
    }

    @Test func `counts once after the server whose attempt counted is revoked`() async throws {
        let shop = try await Shop()
        try await shop.sell(["both"], at: 0)
        try await shop.sell(["both"] + keys("own", 70), at: 1)
        try await shop.sync(0, 1)
        #expect(shop.servers[1].reader.statistics.counts.retriesReconciled == 1)
        let revocation = Revocation(
            of: shop.servers[0].reader.author.node, created: 1, reason: "", cutoffs: [],
            key: shop.mesh.revoke, mesh: shop.mesh.root.meshID)
        _ = try await withCheckedThrowingContinuation { continuation in
            shop.servers[1].writer.revocations.add(revocation) { continuation.resume(with: $0) }
        }
        #expect(try shop.servers[1].text(stock, "t") == #"{"value":-71}"#)
    }
}

@Suite struct `A retry at a neighbour` {
    @Test(arguments: [carts, cards])
    func `changes nothing after its write was replaced`(scope: Scope) async throws {
        let shop = try await Shop()
        try await shop.send(put(#"{"n":1}"#), to: 0, idempotencyKey: "a", in: scope)
        try await shop.send(put(#"{"n":2}"#), to: 0, idempotencyKey: "b", in: scope)
        try await shop.sync(0, 1)
        try await shop.send(put(#"{"n":1}"#), to: 1, idempotencyKey: "a", in: scope)
        #expect(try shop.servers[1].text(scope, "t") == #"{"n":2}"#)
    }

    @Test(arguments: [
        (carts, put("1"), put("2")), (cards, patch(#"{"n":1}"#), patch(#"{"n":2}"#)),
        (stock, .increment(5), .increment(6)),
    ])
    func `is refused if it differs`(scope: Scope, first: Write.Effect, second: Write.Effect)
        async throws
    {
        let shop = try await Shop()
        try await shop.send(first, to: 0, idempotencyKey: "a", in: scope)
        try await shop.sync(0, 1)
        await #expect(throws: StoreError.refused(.idempotencyMismatch)) {
            try await shop.send(second, to: 1, idempotencyKey: "a", in: scope)
        }
    }
}

/// A write of each merge kind, with values and an order that depend on `number`.
private func sale(_ number: Int64) -> [(Scope, Write.Effect)] {
    let writes: [(Scope, Write.Effect)] = [
        (sales, put("\(number)")), (carts, put("\(number)")),
        (cards, put("{\"n\":{\"a\":\(number)}}")), (stock, .increment(number)),
    ]
    return number.isMultiple(of: 2) ? Array(writes.reversed()) : writes
}

extension Shop {
    fileprivate func healAndExpectSale(_ number: Int64) async throws {
        try await healAndExpect(["\(number)"], in: sales)
        try await healAndExpect(["\(number)"], in: carts)
        try await healAndExpect(["{\"n\":{\"a\":\(number)}}"], in: cards)
        try await healAndExpect(["{\"value\":\(number)}"], in: stock)
    }
}

@Suite struct `A request that its key alone identifies` {
    @Test(arguments: [0, 1])
    func `is replayed with other values in another order`(server: Int) async throws {
        let shop = try await Shop()
        let first: [Receipt] = try await shop.attempt(sale(1), at: 1)
        try await shop.sync(0, 1)
        let second: [Receipt] = try await shop.attempt(sale(2), at: server)
        #expect(first.map(\.isReplayed) == [false, false, false, false])
        #expect(second.map(\.isReplayed) == [true, true, true, true])
        #expect(Array(second.map(\.etag).reversed()) == first.map(\.etag))
        try await shop.healAndExpectSale(1)
    }

    @Test(arguments: [0, 1])
    func `is replayed with other keys, and writes none of them`(server: Int) async throws {
        let shop = try await Shop()
        try await shop.attempt([(sales, put("1"))], at: 1)
        try await shop.sync(0, 1)
        let other: [(Scope, Write.Effect)] = [(carts, put("2")), (stock, .increment(2))]
        let receipts: [Receipt] = try await shop.attempt(other, at: server)
        #expect(receipts.map(\.isReplayed) == [true, true])
        #expect(try shop.servers[server].text(carts, "t") == nil)
        #expect(try shop.servers[server].text(stock, "t") == nil)
    }

    @Test(arguments: [[0, 1], [1, 0], [2, 1, 0]])
    func `shows the attempt of the lowest server after a split`(servers: [Int]) async throws {
        let shop = try await Shop()
        for server in servers { try await shop.attempt(sale(Int64(server) + 1), at: server) }
        try await shop.healAndExpectSale(1)
        // Each server that cancels its own, different amount reports that.
        let reporters: [Int] = shop.servers.indices.filter {
            shop.servers[$0].reader.statistics.counts.retriesUnverified > 0
        }
        let losers: [Int] = Array(servers.sorted().dropFirst())
        #expect(reporters == losers)
    }

    @Test(arguments: [0, 1])
    func `counts one amount after a cell has stopped listing it`(busy: Int) async throws {
        let shop = try await Shop()
        try await shop.attempt([(stock, .increment(500))], at: 0)
        try await shop.attempt([(stock, .increment(700))], at: 1)
        try await shop.sell(keys("more", 70), at: busy)
        try await shop.healAndExpect(["{\"value\":430}"], in: stock)
    }

    @Test func `is the base of a later patch as readers see it`() async throws {
        let shop = try await Shop()
        for server in 0..<2 { try await shop.attempt(sale(Int64(server) + 1), at: server) }
        try await shop.heal()
        try await shop.send(patch(#"{"n":{"b":3}}"#), to: 1, idempotencyKey: nil, in: cards)
        try await shop.healAndExpect([#"{"n":{"a":1,"b":3}}"#], in: cards)
    }

    @Test func `reports attempts with different keys that meet after a split`() async throws {
        let shop = try await Shop()
        try await shop.attempt([(sales, put("1"))], at: 0)
        try await shop.attempt([(sales, put("2")), (carts, put("2"))], at: 1)
        try await shop.healAndExpect(["1"], in: sales)
        try await shop.healAndExpect(["2"], in: carts)
        #expect(shop.servers.allSatisfy { $0.reader.statistics.counts.retriesUnverified > 0 })
    }
}
