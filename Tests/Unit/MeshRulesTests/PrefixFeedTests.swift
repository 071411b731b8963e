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

/// A feed that selects a few keys reads them by key range. It must send what a full pass would.
@Suite(.serialized) struct `The feed of a prefix` {
    private static let prefix: [UInt8] = Array("ann/".utf8)

    /// A store in which the records of `ann/` lie among 1,800 others.
    private func crowdedStore(_ kind: StoreKind) async throws -> (TestMesh, Store) {
        let mesh = try TestMesh()
        let centre = try await mesh.centre(["orders": .orders, "prices": .prices])
        let store = try kind.open(mesh, mesh.identity("a"))
        #expect(try await store.reconcile(with: centre) != nil)
        for round in 0..<6 {
            let others: [Write] = try (0..<300).map {
                Write(.put, try RecordKey("bob/\(round)/\($0)"), contentType: "a/b", body: [1])
            }
            _ = try await store.writer.write(WriteRequest(scope: orders, writes: others))
            try await store.put(orders, "ann/o\(round)", "1")
            try await store.put(prices, "ann/\(9 - round)", "1")
        }
        try await store.put(prices, "ann/9", "2")
        try await store.delete(prices, "ann/8")
        return (mesh, store)
    }

    private func open(_ store: Store) -> PagedFeed {
        let filter = FeedSubscription.Filter(
            scopes: { !$0.isBuiltIn }, keys: { $1.utf8.starts(with: Self.prefix) },
            prefixes: { _ in [Self.prefix] })
        return PagedFeed(store.reader, from: ConsumerStart(at: .beginning), filter: filter)
    }

    private func drain(_ feed: inout PagedFeed) throws -> (keys: [String], pages: Int) {
        var keys: [String] = []
        var pages: Int = 0
        while true {
            let page = try feed.nextPage(at: .zero)
            keys += page.changes.map(\.key.description)
            pages += 1
            if page.isCaughtUp { return (keys, pages) }
        }
    }

    @Test func `ends a page after reading many bytes, although it sends none`() async throws {
        let mesh = try TestMesh()
        let centre = try await mesh.centre(["prices": .prices])
        let store = try mesh.store(mesh.identity("a"))
        #expect(try await store.reconcile(with: centre) != nil)
        let large = [UInt8](repeating: 1, count: 65_536)
        for round in 0..<25 {
            let writes: [Write] = try (0..<14).map {
                Write(.put, try RecordKey("bob/\(round)/\($0)"), contentType: "a/b", body: large)
            }
            _ = try await store.writer.write(WriteRequest(scope: prices, writes: writes))
        }
        let filter = FeedSubscription.Filter(scopes: { !$0.isBuiltIn }, keys: { _, _ in false })
        var feed = try PagedFeed(store.reader, FeedSubscription(), filter: filter)
        // Each value counts as 17 records, and a page ends after 4,000.
        #expect(try drain(&feed).pages == 2)
    }

    @Test(arguments: StoreKind.allCases)
    func `has every log entry and deletion in order, without reading the rest`(
        kind: StoreKind
    ) async throws {
        let (_, store) = try await crowdedStore(kind)
        var feed: PagedFeed = open(store)
        let (keys, pages) = try drain(&feed)
        #expect(
            keys == [
                "ann/o0", "ann/o1", "ann/o2", "ann/7", "ann/o3", "ann/6", "ann/o4", "ann/5",
                "ann/o5", "ann/4", "ann/9", "ann/8",
            ])
        #expect(pages <= 4)
        #expect(feed.position == store.reader.lastPosition)
    }

    @Test(arguments: StoreKind.allCases)
    func `sends a key that is overwritten while it reads once, at its new position`(
        kind: StoreKind
    ) async throws {
        let (_, store) = try await crowdedStore(kind)
        let seats: [Write] = try (0..<250).map {
            Write(.put, try RecordKey("ann/seat/\($0)"), contentType: "a/b", body: [1])
        }
        _ = try await store.writer.write(WriteRequest(scope: prices, writes: seats))
        var feed: PagedFeed = open(store)
        var early: [String] = []
        while early.isEmpty { early = try feed.nextPage(at: .zero).changes.map(\.key.description) }
        try await store.put(prices, "ann/seat/200", "sold")
        let keys: [String] = try early + drain(&feed).keys
        #expect(keys.count == 262)
        #expect(keys.last == "ann/seat/200")
    }
}
