// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

private let prices = Scope("prices@site/s1")!
private let orders = Scope("orders@site/s1")!

/// A change-feed consumer that keeps its progress as text and reconnects for every read.
private struct Consumer {
    var cursor: String?
    private var entries: [Scope: [String: String]] = [:]

    /// Reads up to `pages` pages of two events at each of `times`.
    mutating func read(
        _ store: Store, pages: Int = .max, at times: [Duration] = [.zero]
    ) throws -> [String] {
        var subscription = FeedSubscription()
        subscription.cursor = cursor.flatMap(PagedCursor.init)
        for (scope, stored) in entries {
            var progress = ScopeProgress(filterHash: 0)
            let isValid = stored.allSatisfy { progress.restore($0, $1) }
            #expect(isValid)
            subscription.scopes[scope] = progress
        }
        var feed = try PagedFeed(
            store.reader, subscription, filter: .init(scopes: { !$0.isBuiltIn }), pageSize: 2)
        var events: [String] = []
        for time in times {
            for _ in 0..<pages {
                let page = try feed.nextPage(at: time)
                events += page.items.map(Self.describe)
                if page.isCaughtUp { break }
            }
        }
        let (position, changes) = feed.drainProgress()
        cursor = position.text
        for (scope, changed) in changes {
            for (name, value) in changed { entries[scope, default: [:]][name] = value }
        }
        return events
    }

    private static func describe(_ item: FeedItem) -> String {
        guard case .change(let key, let version, _, _) = item.kind else { return "\(item.kind)" }
        return "\(key)=\(String(decoding: version?.record.body ?? [], as: UTF8.self))"
    }
}

/// A consumer reads the change feed and fails over between two servers. `orders` yields log
/// entries, and `prices` yields *states* (current values). If a server cannot tell which states the
/// consumer has, it resends the whole scope between the events `reset` and `complete`.
@Suite(.serialized) struct `The paged feed` {
    private func stores(_ kind: StoreKind) async throws -> (one: Store, two: Store, TestMesh) {
        let mesh = try TestMesh()
        let centre = try await mesh.centre(["orders": .orders, "prices": .prices])
        let stores = [try mesh.store(mesh.identity("a")), try kind.open(mesh, mesh.identity("b"))]
        for store in stores { #expect(try await store.reconcile(with: centre) != nil) }
        return (stores[0], stores[1], mesh)
    }

    @Test(arguments: StoreKind.allCases)
    func `continues a backlog of log entries at another server`(kind: StoreKind) async throws {
        let (one, two, mesh) = try await stores(kind)
        var consumer = Consumer()
        #expect(try consumer.read(one) == [])
        for key in ["a", "b", "c", "d", "e"] { try await one.put(orders, key, "1") }
        #expect(try await two.reconcile(with: one) != nil)
        #expect(try consumer.read(one, pages: 1) == ["a=1", "b=1"])
        #expect(try consumer.read(two, pages: 1) == ["c=1", "d=1"])
        #expect(try consumer.read(one) == ["e=1"])
        withExtendedLifetime(mesh) {}
    }

    @Test(arguments: StoreKind.allCases)
    func `resets states after a failover within a backlog`(kind: StoreKind) async throws {
        let (one, two, mesh) = try await stores(kind)
        var consumer = Consumer()
        for key in ["a", "b", "c"] { try await one.put(prices, key, "1") }
        #expect(try await two.reconcile(with: one) != nil)
        #expect(try consumer.read(one, pages: 1) == ["a=1", "b=1"])
        #expect(try consumer.read(two) == ["reset", "a=1", "b=1", "c=1", "complete"])
        #expect(try consumer.read(one) == [])
        withExtendedLifetime(mesh) {}
    }

    @Test(arguments: StoreKind.allCases)
    func `resets a scope whose missing records never arrive`(kind: StoreKind) async throws {
        let (one, two, mesh) = try await stores(kind)
        var consumer = Consumer()
        try await one.put(prices, "a", "1")
        #expect(try await two.reconcile(with: one) != nil)
        try await one.put(prices, "a", "lost")
        try await one.put(orders, "x", "lost")
        try await two.put(orders, "y", "1")
        #expect(try consumer.read(one) == ["x=lost", "a=lost"])
        let timeout = ScopeFollower.timeout
        #expect(try consumer.read(two, at: [.zero, timeout - .seconds(1)]) == ["y=1"])
        #expect(try consumer.read(two, at: [.zero, timeout]) == ["reset", "a=1", "complete"])
        withExtendedLifetime(mesh) {}
    }

    /// A server that resumes from a VM snapshot reuses feed positions, so a cursor can lie beyond
    /// records that its consumer never received. Borrowing another consumer's cursor simulates
    /// that.
    @Test(arguments: StoreKind.allCases, [false, true])
    func `sends records before the cursor that the consumer never received`(
        kind: StoreKind, isWithinBacklog: Bool
    ) async throws {
        let (_, store, mesh) = try await stores(kind)
        var (consumer, other) = (Consumer(), Consumer())
        try await store.put(orders, "x", "1")
        #expect(try consumer.read(store) == ["x=1"])
        try await store.put(prices, "a", "1")
        #expect(try consumer.read(store) == ["a=1"])
        for key in ["b", "c"] { try await store.put(prices, key, "1") }
        #expect(try consumer.read(store, pages: isWithinBacklog ? 1 : .max) == ["b=1", "c=1"])
        try await store.put(orders, "y", "1")
        try await store.put(prices, "a", "2")
        _ = try other.read(store)
        consumer.cursor = other.cursor
        try await store.put(orders, "z", "1")
        let expected =
            isWithinBacklog
            ? ["y=1", "reset", "b=1", "c=1", "a=2", "z=1", "complete"] : ["y=1", "a=2", "z=1"]
        #expect(try consumer.read(store) == expected)
        #expect(try consumer.read(store) == [])
        withExtendedLifetime(mesh) {}
    }

    @Test(arguments: StoreKind.allCases)
    func `continues a backlog of states at the same server`(kind: StoreKind) async throws {
        let (_, store, mesh) = try await stores(kind)
        var consumer = Consumer()
        try await store.put(prices, "z", "1")
        #expect(try consumer.read(store) == ["z=1"])
        for key in ["a", "a", "b", "c", "c", "d"] { try await store.put(prices, key, "1") }
        #expect(try consumer.read(store, pages: 1) == ["a=1", "b=1"])
        #expect(try consumer.read(store) == ["c=1", "d=1"])
        withExtendedLifetime(mesh) {}
    }

    /// The log has nine records, of which the fifth is corrupt. A consumer that skips the existing
    /// records therefore advances only to 4.
    @Test func `keeps the cursor of a consumer that skipped a log with a hole`() {
        let author = Author(node: TestMesh.bytes(1, 0), generation: WriterGeneration(1))
        let head = LogHead(frontier: 9, id: TestMesh.bytes(2, 0), lineage: [], firstCorrupt: 5)
        let snapshot = ScopeSnapshot(
            heads: [(LogName(scope: orders, author: author), head)], declaredEnds: [:],
            revoked: RevokedLogs(), isRepairing: false, localAuthor: author)
        // The first connection starts at the end of the feed, with no key filter (hash 0).
        var first = ScopeFollower(orders, ScopeProgress(filterHash: 0))
        first.skipExisting(snapshot)
        _ = first.finishCatchUp(head: { _ in head }, commitHash: { _, _ in nil })
        // The consumer reconnects. Records 6 to 9 lie before its cursor and were never sent, but it
        // did not want them, so they are no reason to distrust the cursor.
        var second = ScopeFollower(orders, first.progress)
        second.checkCursor(.end, against: snapshot) { _, _ in .beginning }
        #expect(second.progress.isCurrentAtCursor)
        #expect(second.progress.frontier(of: author) == 4)
    }

    /// The consumer has read a log up to 5, but this server has it only up to 2. If this server
    /// writes that log, it was rolled back, so it resends the log from the start. Otherwise it
    /// merely lags, and sends nothing.
    @Test(arguments: [false, true])
    func `resets a scope if the consumer is ahead of this server's own log`(isWriter: Bool) {
        let (author, other) = (
            Author(node: TestMesh.bytes(1, 0), generation: WriterGeneration(1)),
            Author(node: TestMesh.bytes(1, 0), generation: WriterGeneration(2))
        )
        var progress = ScopeProgress(filterHash: 0)
        progress.advanceFrontier(author, to: 5)
        var follower = ScopeFollower(orders, progress)
        let head = LogHead(frontier: 2, id: TestMesh.bytes(2, 0), lineage: [])
        let snapshot = ScopeSnapshot(
            heads: [(LogName(scope: orders, author: author), head)], declaredEnds: [:],
            revoked: RevokedLogs(), isRepairing: false, localAuthor: isWriter ? author : other)
        let items = follower.plan(snapshot, at: .zero) { _, _ in nil }
        #expect(items.map { "\($0.kind)" } == (isWriter ? ["reset"] : []))
        #expect(follower.scanPosition == (isWriter ? Dot(author: author, sequence: 0) : nil))
    }

    /// Both servers first receive the log without its second commit, as if that were superseded.
    @Test(arguments: StoreKind.allCases)
    func `sends a state that the new server restored behind the consumer's frontier`(
        kind: StoreKind
    ) async throws {
        let (one, two, mesh) = try await stores(kind)
        let peer = PeerWriter(mesh.identity("peer"))
        var commits: [Commit] = []
        for key in ["a", "b", "c"] {
            let commit: Commit = peer.commit(
                prices, [try peer.record(key)], first: UInt64(commits.count + 1),
                previous: commits.last?.header.id(in: mesh.root.meshID))
            commits.append(commit)
        }
        for store in [one, two] {
            try store.reader.certificates.add(peer.identity.certificate)
            #expect(try await store.receive(peer.run([commits[0], commits[2]])).stored == 2)
        }
        var consumer = Consumer()
        #expect(try consumer.read(one) == ["a=v", "c=v"])
        #expect(try await two.receive(peer.fill([commits[1]])).stored == 1)
        #expect(try consumer.read(two) == ["b=v"])
        #expect(try consumer.read(two) == [])
        var newcomer = Consumer()
        #expect(try newcomer.read(two) == ["a=v", "b=v", "c=v"])
    }

    @Test func `distrusts recent cursors once a restored record is no longer listed`() {
        let author = Author(node: TestMesh.bytes(1, 0), generation: WriterGeneration(1))
        let count = UInt64(RestoredRecords.countMax)
        var list = RestoredRecords(decoding: nil)
        list.add(Set((1...count).map { Dot(author: author, sequence: $0) }), at: 1000)
        #expect(!list.isIncomplete(for: .beginning))
        list.add([Dot(author: author, sequence: count + 1)], at: 9_000_000)
        let stored = RestoredRecords(decoding: list.encoded)
        #expect(stored.entries.map(\.dot.sequence) == Array(2...(count + 1)))
        #expect(stored.isIncomplete(for: FeedPosition(at: 3_600_000)))
        #expect(!stored.isIncomplete(for: FeedPosition(at: 3_602_000)))
    }

    /// The server has a summary of a log, but not yet the log. It will send the log's states again.
    @Test func `renews event ids when it forgets a summarised log`() {
        let author = Author(node: TestMesh.bytes(1, 0), generation: WriterGeneration(1))
        let local = Author(node: TestMesh.bytes(2, 0), generation: WriterGeneration(1))
        var progress = ScopeProgress(filterHash: 0)
        progress.markDelivered(Dot(author: author, sequence: 1), isState: true)
        var follower = ScopeFollower(prices, progress)
        let snapshot = ScopeSnapshot(
            heads: [], declaredEnds: [author: 1], revoked: RevokedLogs(), isRepairing: false,
            localAuthor: local)
        _ = follower.plan(snapshot, at: .zero) { _, _ in nil }
        #expect(follower.progress.frontier(of: author) == 0)
        #expect(follower.progress.eventIDSalt != progress.eventIDSalt)
    }

    @Test func `withholds a corrupt entry, and sends it once it is repaired`() async throws {
        let (one, two, mesh) = try await stores(.sqlite)
        var consumer = Consumer()
        for key in ["a", "b", "c"] { try await two.put(orders, key, "1") }
        #expect(try await one.reconcile(with: two) != nil)
        try mesh.corrupt(mesh.identity("a"), "UPDATE record SET bytes = x'00' WHERE key = 'b'")
        #expect(throws: PagedFeed.Interruption.corruptRow) { try consumer.read(one) }
        one.writer.waitUntilIdle()
        #expect(try consumer.read(one) == ["a=1", "c=1"])
        #expect(try await one.reconcile(with: two) != nil)
        #expect(try consumer.read(one).contains("b=1"))
        #expect(try consumer.read(two) == [])
    }
}
