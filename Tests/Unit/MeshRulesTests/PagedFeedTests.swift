// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshIndex
import MeshQuery
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Synchronization
import Testing

private let prices = Scope("prices@site/s1")!
private let orders = Scope("orders@site/s1")!

/// A change-feed consumer that keeps its progress as text and reconnects for every read.
private struct Consumer {
    var cursor: String?
    var filter: FeedSubscription.Filter = FeedSubscription.Filter(scopes: { !$0.isBuiltIn })
    /// The scopes in which the last read reported missed removals.
    private(set) var missed: [Scope] = []
    private var entries: [Scope: [String: String]] = [:]

    /// Reads up to `pages` pages of two events at each of `times`.
    mutating func read(
        _ store: Store, pages: Int = .max, at times: [Duration] = [.zero]
    ) throws -> [String] {
        var feed: PagedFeed = try connect(to: store)
        return try read(&feed, pages: pages, at: times)
    }

    func connect(to store: Store) throws -> PagedFeed {
        var subscription = FeedSubscription()
        subscription.cursor = cursor.flatMap(PagedCursor.init)
        for (scope, stored) in entries {
            var progress = ScopeProgress(filterHash: 0)
            let isValid = stored.allSatisfy { progress.restore($0, $1) }
            #expect(isValid)
            subscription.scopes[scope] = progress
        }
        return try PagedFeed(store.reader, subscription, filter: filter, pageSize: 2)
    }

    mutating func read(
        _ feed: inout PagedFeed, pages: Int = .max, at times: [Duration] = [.zero]
    ) throws -> [String] {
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
        missed = exchange(&feed.scopesWithMissedRemovals, with: []).sorted()
        for (scope, changed) in changes {
            for (name, value) in changed { entries[scope, default: [:]][name] = value }
        }
        return events
    }

    private static func describe(_ item: FeedItem) -> String {
        if case .removal(let key, let cause) = item.kind { return "\(key) \(cause.rawValue)" }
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

/// What a clock step and a purge cost the readers of the feed. The server is the only one of its
/// mesh, and `visits` (a log) and `carts` (a register) have a retention period of 100 days.
@Suite(.serialized) final class `The feed's readers` {
    private final class Rebuilds: IndexObserver {
        let count: Mutex<Int> = Mutex(0)

        func observes(_ namespace: String) -> Bool { true }
        func indexChanged(_ changes: [IndexChange], in namespace: String, matcher: RowMatcher) {}
        func indexReplaced(_ namespace: String) { count.withLock { $0 += 1 } }
    }

    private let visits: Scope = Scope("visits@site/hq")!
    private let carts: Scope = Scope("carts@site/hq")!
    private let mesh: TestMesh
    private var daysPassed: Int64 = 0

    init() throws { mesh = try TestMesh() }

    /// Writes the log entries `a` and `b`, and the carts `kept` and `gone`.
    private func fill(_ store: Store) async throws {
        for (name, merge) in [("visits", MergeKind.log), ("carts", .register)] {
            let policy = NamespacePolicy(audience: .site, writers: .site, merge: merge)
            let write = try mesh.define(name, policy, retention: .period(RetentionPeriod("100d")!))
            _ = try await store.writer.write(
                WriteRequest(scope: NamespacePolicy.scope, writes: [write]))
        }
        for key in ["a", "b"] { try await store.put(visits, key, "1") }
        for key in ["kept", "gone"] { try await store.put(carts, key, "1") }
    }

    private func open(_ kind: StoreKind) async throws -> Store {
        let store: Store = try kind.open(mesh, mesh.identity("centre", site: "hq", central: true))
        try await fill(store)
        return store
    }

    private func purge(_ store: Store, afterDays days: Int64) throws {
        daysPassed += days
        store.writer.correctClock(by: -daysPassed * 86_400_000)
        var conditions = PurgeConditions()
        conditions.now = store.reader.nowMs
        conditions.isClockConfirmed = true
        conditions.syncedOrDeparted = [store.reader.author.node]
        var purger = Purger(store.writer)
        try purger.run(conditions) {}
    }

    /// Deletes the cart `gone`, and purges its tombstone and both log entries.
    private func expire(_ store: Store) async throws {
        try await store.delete(carts, "gone")
        for days in [101, 8] as [Int64] { try purge(store, afterDays: days) }
        #expect(try store.reader.liveCount(in: carts) == 1)
        #expect(try store.reader.liveCount(in: visits) == 0)
    }

    /// A consumer that has read all of one scope.
    private func consumer(of scope: Scope, at store: Store) throws -> Consumer {
        var consumer = Consumer()
        consumer.filter = FeedSubscription.Filter(scopes: { $0 == scope })
        #expect(try consumer.read(store).count == 2)
        return consumer
    }

    @Test(arguments: StoreKind.allCases)
    func `go on after the clock steps back`(kind: StoreKind) async throws {
        let store: Store = try await open(kind)
        let away: Consumer = try consumer(of: carts, at: store)
        var connected: Consumer = away
        var feed: PagedFeed = try connected.connect(to: store)
        let epoch: [UInt8] = store.reader.epoch
        let end: FeedPosition = store.reader.lastPosition
        for step in 1...2 {
            store.writer.correctClock(by: Int64(step) * 5000)
            store.heartbeat(at: 0)
            try await store.put(carts, "new", "\(step)")
            #expect(try connected.read(&feed) == ["new=\(step)"])
        }
        #expect(feed.epoch == store.reader.epoch && feed.epoch != epoch)
        #expect(try connected.read(store) == [])
        var returning: Consumer = away
        #expect(try returning.read(store) == ["new=2"])
        #expect(try store.reader.resume(end, of: epoch) == end)
        // Only a history that was lost in a restore can have issued this cursor.
        #expect(try store.reader.resume(store.reader.lastPosition, of: epoch) == nil)
    }

    @Test(arguments: StoreKind.allCases, [false, true])
    func `lose only the scope whose tombstone was purged`(kind: StoreKind, isConnected: Bool)
        async throws
    {
        let store: Store = try await open(kind)
        var ofVisits: Consumer = try consumer(of: visits, at: store)
        var ofCarts: Consumer = try consumer(of: carts, at: store)
        var feed: PagedFeed = try ofCarts.connect(to: store)
        #expect(try ofCarts.read(&feed) == [])
        let bookmark: Bookmark = try #require(
            try store.reader.bookmarks.make(
                at: store.reader.lastPosition, of: "visits", since: 0, { $0 == self.visits }))
        try await expire(store)

        #expect(try ofVisits.read(store) == ["a expired", "b expired"])
        #expect(ofVisits.missed == [])
        if !isConnected { feed = try ofCarts.connect(to: store) }
        let events: [String] = try ofCarts.read(&feed)
        #expect(events.contains("reset") && events.contains("kept=1") && events.last == "complete")
        #expect(ofCarts.missed == [carts])
        #expect(try ofCarts.read(store) == [] && ofCarts.missed == [])
        for scope in [visits, carts] {
            let start: ConsumerStart? = try store.reader.bookmarks.resume(
                bookmark, of: store.reader.epoch, { $0 == scope })
            #expect((start != nil) == (scope == visits))
        }
    }

    @Test(arguments: StoreKind.allCases)
    func `are told of expiry events that the feed has forgotten`(kind: StoreKind) async throws {
        let store: Store = try await open(kind)
        var late: Consumer = try consumer(of: visits, at: store)
        var early: Consumer = late
        try await expire(store)
        // An erasure does this in its own scopes.
        try store.writer.purges.removeFeedNotices(of: carts, through: .end)
        #expect(try early.read(store) == ["a expired", "b expired"])
        for key in ["c", "d"] {
            try await store.put(visits, key, "1")
            try purge(store, afterDays: 31)
        }
        #expect(try late.read(store) == ["c=1", "d=1"])
        #expect(late.missed == [visits])
        #expect(try early.read(store) == ["c=1", "d=1"])
        #expect(early.missed == [])
    }

    @Test func `are told that a failover may skip expiry events`() async throws {
        let store: Store = try await open(.sqlite)
        let neighbour: Store = try mesh.store(mesh.identity("b", site: "hq"))
        #expect(try await neighbour.reconcile(with: store) != nil)
        var moving: Consumer = try consumer(of: visits, at: store)
        #expect(moving.missed == [])
        #expect(try moving.read(neighbour) == [])
        #expect(moving.missed == [visits])
    }

    @Test func `get what has expired since a neighbour's checkpoint`() async throws {
        let store: Store = try await open(.sqlite)
        try purge(store, afterDays: 90)
        try await store.put(visits, "c", "1")
        let neighbour: Store = try mesh.store(mesh.identity("b", site: "hq"))
        #expect(try await neighbour.reconcile(with: store) != nil)
        let isFollowed: (Scope) -> Bool = { [visits] in $0 == visits }
        let made: Bookmark? = try neighbour.reader.bookmarks.make(
            at: neighbour.reader.lastPosition, of: "visits", since: 0, isFollowed)
        let bookmark: Bookmark = try #require(made)
        for days in [19, 1] as [Int64] { try purge(store, afterDays: days) }
        try await store.put(visits, "d", "1")
        let resumed: ConsumerStart? = try store.reader.bookmarks.resume(
            bookmark, of: neighbour.reader.epoch, isFollowed)
        let start: ConsumerStart = try #require(resumed)
        let filter = FeedSubscription.Filter(scopes: { [visits] in $0 == visits })
        var feed = PagedFeed(store.reader, from: start, filter: filter)
        var changes: [StoredChange] = []
        var isCaughtUp = false
        while !isCaughtUp {
            let page = try feed.nextPage(at: .zero)
            changes += page.changes
            isCaughtUp = page.isCaughtUp
        }
        let keys: [String] = changes.map { $0.key.description }
        let removals: [Removal?] = changes.map { $0.removal }
        #expect(keys == ["a", "b", "d"])
        #expect(removals == [.expired, .expired, nil])
    }

    @Test(arguments: StoreKind.allCases)
    func `find the same horizons after a restart`(kind: StoreKind) async throws {
        let identity = mesh.identity("centre", site: "hq", central: true)
        let records: any RecordStore = try kind.records(mesh, identity)
        let store: Store = try kind.open(mesh, identity, on: records)
        try await fill(store)
        let start: FeedPosition = store.reader.lastPosition
        try await expire(store)
        let horizons: [Scope: FeedPosition] = store.reader.horizons(past: start)
        #expect(Array(horizons.keys) == [carts])
        let next: Store = try kind.open(mesh, identity, on: records)
        #expect(next.reader.horizons(past: start) == horizons)
    }

    @Test func `keep a query index that lags behind a purge in another namespace`() async throws {
        let store: Store = try await open(.sqlite)
        let rebuilds = Rebuilds()
        let index = FieldIndex(of: store.reader, path: nil, observer: rebuilds)
        var query = Query("visits", at: .all)
        query.wantsTotal = true
        #expect(try await index.execute(query, timeout: .seconds(600)).total == 2)
        let before: Int = rebuilds.count.withLock { $0 }
        try await store.put(visits, "c", "1")
        try await expire(store)
        #expect(try await index.execute(query, timeout: .seconds(600)).total == 0)
        let after: Int = rebuilds.count.withLock { $0 }
        #expect(after == before)
    }

    @Test func `apply the horizon of an older release to every scope`() {
        let scopes: [Scope] = [visits, carts]
        let positions: [FeedPosition] = (0..<5).map { FeedPosition(at: UInt64($0)) }
        var metadata: [String: [UInt8]] = ["horizon": Array(positions[2].description.utf8)]
        var horizon = FeedHorizon(of: scopes) { _ in metadata }
        metadata.merge(horizon.raise(to: [carts: positions[3]])) { $1 }
        #expect(metadata["horizon"] == Array(positions[3].description.utf8))
        horizon = FeedHorizon(of: scopes) { _ in metadata }
        #expect(horizon.past(positions[1]) == [visits: positions[2], carts: positions[3]])
        #expect(horizon.past(positions[2]) == [carts: positions[3]])
        // The older release runs again, and purges more.
        metadata["horizon"] = Array(positions[4].description.utf8)
        horizon = FeedHorizon(of: scopes) { _ in metadata }
        #expect(horizon.past(positions[3]) == [visits: positions[4], carts: positions[4]])
    }
}
