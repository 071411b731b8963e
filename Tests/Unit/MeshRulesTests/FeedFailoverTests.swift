// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

private let prices = Scope("prices@site/s1")!
private let orders = Scope("orders@site/s1")!

/// A consumer reads the change feed of one server, and resumes from its bookmark at another.
///
/// A bookmark has a feed position, which only the issuing server understands. Other servers use the
/// bookmark's *checkpoint*, which says how far the consumer has read each author's log. A server
/// that cannot resume demands a *resync*: the consumer must read all data again.
///
/// `prices` holds mutable values, and `orders` holds append-only "log entries". `reconcile` syncs
/// two stores, and returns nil if they fail to converge.
@Suite(.serialized) struct `A feed consumer that fails over` {
    private func isApplicationScope(_ scope: Scope) -> Bool { !scope.isBuiltIn }

    private func stores(_ kind: StoreKind) async throws -> (TestMesh, Store, Store) {
        let mesh = try TestMesh()
        let centre = try await mesh.centre(["orders": .orders, "prices": .prices])
        let stores = [try kind.open(mesh, mesh.identity("a")), try mesh.store(mesh.identity("b"))]
        for store in stores { #expect(try await store.reconcile(with: centre) != nil) }
        return (mesh, stores[0], stores[1])
    }

    /// The bookmark of a consumer that has read a store's entire feed.
    private func latestBookmark(_ store: Store) throws -> Bookmark {
        try #require(
            try store.reader.bookmarks.make(
                at: store.reader.lastPosition, of: "x", since: store.reader.corruptionEvents,
                isApplicationScope))
    }

    /// The keys that `store` sends after a bookmark from `issuer`; nil if it demands a resync.
    private func deliveredKeys(
        _ store: Store, after bookmark: Bookmark, of issuer: Store
    ) throws -> [String]? {
        guard
            let start = try store.reader.bookmarks.resume(
                bookmark, of: issuer.reader.epoch, isApplicationScope)
        else {
            return nil
        }
        var feed = PagedFeed(store.reader, from: start, filter: .init(scopes: { !$0.isBuiltIn }))
        var keys: [String] = []
        while true {
            let page = try feed.nextPage(at: .zero)
            keys += page.changes.map(\.key.description)
            if page.isCaughtUp { return keys }
        }
    }

    @Test(arguments: StoreKind.allCases)
    func `receives what it has missed, whatever the order of replication`(
        kind: StoreKind
    ) async throws {
        let (_, one, two) = try await stores(kind)
        try await one.put(prices, "a", "1")
        try await two.put(prices, "early", "1")
        let bookmark = try latestBookmark(one)
        #expect(bookmark.checkpoint != nil)
        #expect(try await one.reconcile(with: two) != nil)
        try await two.put(prices, "late", "1")
        try await one.put(orders, "o", "1")
        #expect(
            try Set(deliveredKeys(two, after: bookmark, of: one) ?? []).isSuperset(of: [
                "early", "late",
            ]))
        // The first server resumes from its own feed position.
        #expect(try deliveredKeys(one, after: bookmark, of: one) == ["early", "o"])
        let bookmarkOfTwo = try latestBookmark(two)
        #expect(try await one.reconcile(with: two) != nil)
        #expect(
            try deliveredKeys(one, after: bookmarkOfTwo, of: two)?.filter { $0 == "o" } == ["o"])
        // A log entry is delivered once, but a recently changed value is delivered again.
        let bookmarkAfterSync = try latestBookmark(one)
        #expect(try await two.reconcile(with: one) != nil)
        let redelivered = Set(
            try #require(try deliveredKeys(two, after: bookmarkAfterSync, of: one)))
        #expect(redelivered == ["a", "early", "late"])
    }

    @Test func `receives the winning write although a concurrent one arrives later`() async throws {
        let (mesh, one, two) = try await stores(.sqlite)
        let before = try [one, two].map(latestBookmark)
        try await one.put(prices, "a", "1")
        try await two.put(prices, "a", "2")
        #expect(try await one.reconcile(with: two) != nil)
        // One server stored the winning write first and the losing write second, and delivers a
        // change for each. The other server stored the winning write last, and delivers only that.
        let counts = try zip([one, two], before).compactMap { store, bookmark in
            try deliveredKeys(store, after: bookmark, of: store)?.count
        }
        #expect(counts.sorted() == [1, 2])
        withExtendedLifetime(mesh) {}
    }

    @Test func `receives a log entry once although both servers stored it`() async throws {
        let (mesh, one, two) = try await stores(.sqlite)
        let before = try latestBookmark(one)
        let request = WriteRequest(
            scope: orders, writes: [Write(.put, try RecordKey("o"), body: [1])],
            idempotency: ("sale", Blake2b.hash([1])))
        for store in [one, two] { _ = try await store.writer.write(request) }
        let after = try latestBookmark(one)
        #expect(try await two.reconcile(with: one) != nil)
        #expect(try deliveredKeys(two, after: before, of: one) == ["o"])
        #expect(try deliveredKeys(two, after: after, of: one) == [])
        withExtendedLifetime(mesh) {}
    }

    @Test
    func `must resync if the new server lacks records that the old one delivered`() async throws {
        let (mesh, one, two) = try await stores(.sqlite)
        let thief = PeerWriter(mesh.identity("thief"))
        for store in [one, two] { try store.reader.certificates.add(thief.identity.certificate) }
        _ = try await one.receive(thief.message(prices, [try thief.record("x", "free")]))
        let bookmark = try latestBookmark(one)
        #expect(try deliveredKeys(two, after: bookmark, of: one) == nil)
        #expect(try await two.reconcile(with: one) != nil)
        #expect(try deliveredKeys(two, after: bookmark, of: one) == ["x"])
        // The same applies if a revocation has removed them.
        let revocation = Revocation(
            of: thief.author.node, created: 1, reason: "", cutoffs: [], key: mesh.revoke,
            mesh: mesh.root.meshID)
        _ = try await withCheckedThrowingContinuation { continuation in
            two.writer.revocations.add(revocation) { continuation.resume(with: $0) }
        }
        #expect(try deliveredKeys(two, after: bookmark, of: one) == nil)
    }

    @Test func `must resync if it has read another branch of a forked log`()
        async throws
    {
        let (mesh, one, two) = try await stores(.sqlite)
        let clone = PeerWriter(mesh.identity("clone"))
        for store in [one, two] { try store.reader.certificates.add(clone.identity.certificate) }
        _ = try await one.receive(clone.message(prices, [try clone.record("x", "here")]))
        _ = try await two.receive(clone.message(prices, [try clone.record("x", "there")]))
        #expect(try deliveredKeys(two, after: try latestBookmark(one), of: one) == nil)
    }

    /// The two servers hold different first commits of a forked log, but the same last commit.
    @Test func `receives the branch of a fork that it has missed`() async throws {
        let (mesh, one, two) = try await stores(.sqlite)
        let clone = PeerWriter(mesh.identity("clone"))
        for store in [one, two] { try store.reader.certificates.add(clone.identity.certificate) }
        let first = clone.commit(orders, [try clone.record("here")])
        let rival = clone.commit(orders, [try clone.record("there")])
        let end = clone.commit(
            orders, [try clone.record("end")], first: 2,
            previous: first.header.id(in: mesh.root.meshID))
        _ = try await one.receive(clone.run([first, end]))
        _ = try await two.receive(clone.run([rival]))
        #expect(try await two.receive(clone.run([end])).isFork)
        #expect(
            try deliveredKeys(one, after: try latestBookmark(two), of: two)?.contains("here")
                == true)
        #expect(try deliveredKeys(two, after: try latestBookmark(one), of: one) == nil)
    }

    /// Each start begins a writer generation with a new log. A till that is switched on every
    /// morning therefore has a log for each day.
    @Test func `can resume at a site with a thousand logs`() async throws {
        let (mesh, one, two) = try await stores(.sqlite)
        let till = mesh.identity("till")
        for store in [one, two] { try store.reader.certificates.add(till.certificate) }
        func sales(_ days: ClosedRange<UInt64>) throws -> [CommitsMessage] {
            try days.map { day in
                // The multiplier scatters the writer generations, which are random on a real
                // server.
                let writer = PeerWriter(till, generation: day &* 0x9e37_79b9_7f4a_7c15)
                return writer.message(orders, [try writer.record("o/\(day)")])
            }
        }
        try await two.put(orders, "o/first", "sold")
        #expect(try await one.reconcile(with: two) != nil)
        let pastSales = try sales(1...1000)
        for store in [one, two] { _ = try await store.writer.ingest(pastSales) }
        let bookmark = try latestBookmark(one)
        // Checksums stand in for the old logs, so the checkpoint needs under two bytes for each.
        #expect(bookmark.checkpoint.map { $0.count < 2000 } == true)
        _ = try await two.writer.ingest(try sales(1001...1010))
        // An old log can still grow if it is its server's latest.
        try await two.put(orders, "o/last", "sold")
        let delivered = try #require(try deliveredKeys(two, after: bookmark, of: one)).filter {
            $0.hasPrefix("o/")
        }
        #expect(delivered.sorted() == ((1001...1010).map { "o/\($0)" } + ["o/last"]).sorted())
        // The second server lacks this log, and may never receive it.
        _ = try await one.writer.ingest(try sales(2000...2000))
        #expect(try deliveredKeys(two, after: try latestBookmark(one), of: one) == nil)
    }

    @Test func `must resync if its backlog exceeds the limit`()
        async throws
    {
        let (_, one, two) = try await stores(.sqlite)
        let bookmark = try latestBookmark(one)
        // The consumer misses 10,000 writes, which is too many to resume from a checkpoint.
        for part in 0..<10 {
            let writes = try (0..<1000).map {
                Write(.put, try RecordKey("k/\(part)/\($0)"), body: [1])
            }
            _ = try await two.writer.write(WriteRequest(scope: prices, writes: writes))
        }
        #expect(try deliveredKeys(two, after: bookmark, of: one) == nil)
    }
}

@Suite(.serialized) struct `The conflicts in a store` {
    @Test(arguments: StoreKind.allCases)
    func `are listed in pages, and exclude log entries`(kind: StoreKind) async throws {
        let mesh = try TestMesh()
        let centre = try await mesh.centre(["orders": .orders, "prices": .prices])
        let one = try kind.open(mesh, mesh.identity("a"))
        let two = try mesh.store(mesh.identity("b"))
        for store in [one, two] { #expect(try await store.reconcile(with: centre) != nil) }
        for store in [one, two] {
            for key in ["a", "b", "c"] {
                try await store.put(prices, key, "of \(store.reader.author)")
            }
            try await store.put(orders, "o", "of \(store.reader.author)")
        }
        try await one.put(prices, "single", "1")
        // Two concurrent tombstones are not a conflict.
        for store in [one, two] {
            try await store.put(prices, "gone", "1")
            try await store.delete(prices, "gone")
        }
        #expect(try await one.reconcile(with: two) != nil)
        let first = try one.reader.conflicts(in: prices, after: nil, limit: 2)
        #expect(first.states.map(\.key.description) == ["a", "b"])
        let rest = try one.reader.conflicts(in: prices, after: first.next, limit: 2)
        #expect(rest.states.map(\.key.description) == ["c"] && rest.next == nil)
        #expect(try one.reader.conflicts(in: orders, after: nil, limit: 2).states.isEmpty)
        try await one.put(prices, "b", "settled")
        let left = try one.reader.conflicts(in: prices, after: nil, limit: 10)
        #expect(left.states.map(\.key.description) == ["a", "c"])
    }
}
