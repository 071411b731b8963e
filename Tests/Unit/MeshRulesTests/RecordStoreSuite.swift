// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Synchronization
import Testing

private let prices = Scope("prices@site/s1")!
private let orders = Scope("orders@site/s1")!
private let namespaces: [String: NamespacePolicy] = [
    "menu": .menu, "orders": .orders, "prices": .prices,
]

/// The conformance tests that every storage backend must pass.
///
/// A cursor of the change feed is a position and an *epoch*, which identifies the history that the
/// position belongs to. `resume` returns the position if the cursor is still valid, and nil if its
/// consumer must start over. `reconcile` syncs two stores, and returns nil if they fail to
/// converge.
@Suite(.serialized) struct `Every record store` {
    /// Returns the mesh, the central server's store, and a site's store on the backend under test.
    private func makeStores(_ kind: StoreKind) async throws -> (TestMesh, Store, Store) {
        let mesh = try TestMesh()
        let centre = try await mesh.centre(namespaces)
        let store = try kind.open(mesh, mesh.identity("s"))
        #expect(try await store.reconcile(with: centre) != nil)
        return (mesh, centre, store)
    }

    @Test(arguments: StoreKind.allCases)
    func `reads back puts, overwrites and deletions`(kind: StoreKind) async throws {
        let (_, _, store) = try await makeStores(kind)
        let first = try await store.put(prices, "a", "1")
        #expect(first.isNew)
        let second = try await store.put(prices, "a", "2")
        #expect(!second.isNew && second.etag != first.etag)
        try await store.put(prices, "b", "3")
        try await store.delete(prices, "b")
        #expect(try store.values(prices, "a") == ["2"])
        #expect(try store.text(prices, "b") == nil)
        let page = try store.reader.list(prices, prefix: [], after: nil, limit: 10)
        #expect(page.map(\.key.description) == ["a"])
        // Of the four records written, the second value of "a" and the tombstone of "b" are live.
        #expect(try store.reader.liveCount(in: prices) == 2)
        #expect(try store.reader.knownCounts()[prices] == 4)
    }

    @Test(arguments: StoreKind.allCases)
    func `has current digests after preparing those of a site`(kind: StoreKind) async throws {
        let (_, centre, store) = try await makeStores(kind)
        for scope in [prices, orders] { try await store.put(scope, "a", "1") }
        try store.reader.prepareDigests(ofSites: ["s1", "s2"])
        try await store.put(prices, "b", "2")
        #expect(try await store.reconcile(with: centre) != nil)
        #expect(try [prices, orders].map { try centre.reader.liveCount(in: $0) } == [2, 1])
    }

    @Test(arguments: StoreKind.allCases)
    func `stores a peer's commit once, and replicates it onwards`(kind: StoreKind) async throws {
        let (mesh, centre, store) = try await makeStores(kind)
        let writer = PeerWriter(mesh.identity("w"))
        try store.reader.certificates.add(writer.identity.certificate)
        let message = writer.message(prices, [try writer.record("a"), try writer.record("b")])
        #expect(try await store.receive(message).stored == 2)
        #expect(try await store.receive(message).isDuplicate)
        #expect(try await centre.reconcile(with: store) != nil)
        #expect(try centre.root(of: prices) == store.root(of: prices))
    }

    @Test(arguments: StoreKind.allCases)
    func `pages large values of the feed by bytes and skips none`(kind: StoreKind) async throws {
        let (_, _, store) = try await makeStores(kind)
        let begin = store.reader.lastPosition
        let keys: [String] = (0..<20).map { "k\($0)" }
        for key in keys { try await store.put(prices, key, String(repeating: "v", count: 1 << 16)) }
        let first = try store.reader.changes(after: begin, limit: 500)
        let second = try store.reader.changes(after: first.position, limit: 500)
        #expect(first.changes.count < keys.count)
        #expect((first.changes + second.changes).map(\.key.description) == keys)
    }

    @Test(arguments: StoreKind.allCases)
    func `reports changes and revoked records in the feed, in order`(kind: StoreKind)
        async throws
    {
        let (mesh, _, store) = try await makeStores(kind)
        let begin = store.reader.lastPosition
        try await store.put(prices, "a", "1")
        let writer = PeerWriter(mesh.identity("w"))
        try store.reader.certificates.add(writer.identity.certificate)
        _ = try await store.receive(writer.message(prices, [try writer.record("x", "thief's")]))
        let (changes, reached) = try store.reader.changes(after: begin, limit: 10)
        #expect(changes.map(\.key.description) == ["a", "x"])
        let document = Revocation(
            of: writer.author.node, created: 1, reason: "", cutoffs: [], key: mesh.revoke,
            mesh: mesh.root.meshID)
        _ = try await withCheckedThrowingContinuation { continuation in
            store.writer.revocations.add(document) { continuation.resume(with: $0) }
        }
        let (more, end) = try store.reader.changes(after: reached, limit: 10)
        // A change without a version reports that the record was removed.
        #expect(more.contains { $0.key.description == "x" && $0.version == nil })
        for position in [begin, changes[0].position, end] {
            #expect(try store.reader.resume(position, of: store.reader.epoch) == position)
        }
        // The record at this cursor was revoked, so the consumer has to resync.
        #expect(try store.reader.resume(reached, of: store.reader.epoch) == nil)
        let futurePosition = FeedPosition(column: 1 << 60)
        let unknownEpoch: [UInt8] = [1, 2, 3]
        #expect(try store.reader.resume(futurePosition, of: store.reader.epoch) == nil)
        #expect(try store.reader.resume(reached, of: unknownEpoch) == nil)
    }

    @Test(arguments: StoreKind.allCases)
    func `gives the write lease to the store that opened last`(kind: StoreKind) async throws {
        let mesh = try TestMesh()
        let identity = mesh.identity("s")
        let records = try kind.records(mesh, identity)
        let first = try kind.open(mesh, identity, on: records)
        let second = try kind.open(mesh, identity, on: records)
        #expect(first.reader.author != second.reader.author)
        let policy = try mesh.define("menu", .menu)
        let request = WriteRequest(scope: NamespacePolicy.scope, writes: [policy])
        await #expect(throws: StoreError.leaseLost) { _ = try await first.writer.write(request) }
        // After that error the store is closed, and refuses all further writes.
        await #expect(throws: StoreError.closed) { _ = try await first.writer.write(request) }
        // The second store holds the lease, so its write gets as far as the permission check. That
        // check fails because a site server may not write policies.
        await #expect(throws: StoreError.refused(.notGranted(NamespacePolicy.scope))) {
            _ = try await second.writer.write(request)
        }
    }

    @Test(arguments: StoreKind.allCases)
    func `notifies a standby of the lease holder's commits`(kind: StoreKind) async throws {
        let mesh = try TestMesh()
        let identity = mesh.identity("s")
        let records = try kind.records(mesh, identity)
        let standby = try kind.open(mesh, identity, on: records)
        let writer = try kind.open(mesh, identity, on: records)
        #expect(try await writer.reconcile(with: mesh.centre(namespaces)) != nil)
        let notified = Mutex<[FeedPosition]>([])
        var observers = StoreObservers()
        observers.changed = { update in notified.withLock { $0.append(update.through) } }
        standby.observe(observers)
        var committed: [FeedPosition] = []
        for price in ["1", "2"] {
            try await writer.put(prices, "tea", price)
            committed.append(writer.reader.lastPosition)
            #expect(try standby.values(prices, "tea") == [price])
        }
        #expect(notified.withLock { $0 } == committed)
        #expect(
            try standby.reader.resume(standby.reader.lastPosition, of: standby.reader.epoch)
                == committed.last)
    }

    @Test(arguments: StoreKind.allCases)
    func `assigns feed positions that ascend and follow the clock`(kind: StoreKind) async throws {
        let (_, _, store) = try await makeStores(kind)
        let (begin, keys) = (
            store.reader.lastPosition, try (0..<100).map { try RecordKey("k\($0)") }
        )
        try await store.put(prices, "k50", "old")
        let receipts = try await store.writer.write(
            WriteRequest(scope: prices, writes: keys.map { Write(.put, $0) }))
        #expect(receipts.indices.filter { !receipts[$0].isNew } == [50])
        #expect(try store.reader.changes(after: begin, limit: 200).changes.map(\.key) == keys)
        #expect(begin >= FeedPosition(at: store.reader.nowMs))
    }

    @Test(arguments: StoreKind.allCases)
    func `accepts its own cursors after many restarts without writes`(kind: StoreKind)
        async throws
    {
        let mesh = try TestMesh()
        let identity = mesh.identity("s")
        let records = try kind.records(mesh, identity)
        // Every start begins a new epoch, so this leaves thirty epochs without any record.
        for _ in 0..<30 { _ = try kind.open(mesh, identity, on: records) }
        let store = try kind.open(mesh, identity, on: records)
        #expect(try await store.reconcile(with: mesh.centre(namespaces)) != nil)
        #expect(
            try store.reader.resume(store.reader.lastPosition, of: store.reader.epoch)
                == store.reader.lastPosition)
    }

    /// The in-memory dictionary store serves as the reference model.
    @Test(
        .enabled(if: runsSlowTests), arguments: StoreKind.allCases.filter { $0 != .dictionary },
        StoreKind.seeds)
    func `agrees with the reference store after a random history`(kind: StoreKind, seed: UInt64)
        async throws
    {
        let mesh = try TestMesh()
        let centre = try await mesh.centre(namespaces)
        let stores = [
            try kind.open(mesh, mesh.identity("one")),
            try mesh.dictionaryStore(mesh.identity("two")),
        ]
        let thief = try mesh.store(mesh.identity("thief"))
        for store in stores + [thief] { #expect(try await store.reconcile(with: centre) != nil) }
        var random = SeededGenerator(seed: seed)
        for step in 0..<40 {
            let all = stores + [thief]
            let writer = all[Int(random.next() % 3)]
            let key = "k\(random.next() % 4)"
            // One write in six deletes a price, one adds an order, and the others set a price.
            switch random.next() % 6 {
            case 0: try await writer.delete(prices, key)
            case 1: try await writer.put(orders, "o\(step)", "x")
            default: try await writer.put(prices, key, "\(step)")
            }
            let other = all[Int(random.next() % 3)]
            if other !== writer { _ = try await writer.reconcile(with: other) }
        }
        let node = thief.reader.identity.certificate.node
        let plans = try stores[1].writer.revocations.planCutoffs(of: node, before: nil)
        // Cut each of the thief's logs in half. Logs of up to three records are left out of the
        // revocation, which voids them entirely.
        let longLogs: [Revocation.Cutoff] = plans.map(\.cutoff).filter { $0.through > 3 }
        let halved: [Revocation.Cutoff] = longLogs.map {
            .init(scope: $0.scope, generation: $0.generation, through: $0.through / 2)
        }
        let document = Revocation(
            of: node, created: 1, reason: "", cutoffs: halved,
            key: mesh.revoke, mesh: mesh.root.meshID)
        _ = try await withCheckedThrowingContinuation { continuation in
            stores[Int(seed % 2)].writer.revocations.add(document) { continuation.resume(with: $0) }
        }
        #expect(try await stores[0].reconcile(with: stores[1]) != nil)
        for scope in [prices, orders, Revocation.scope] {
            #expect(try stores[0].root(of: scope) == stores[1].root(of: scope))
            #expect(
                try stores[0].reader.liveCount(in: scope) == stores[1].reader.liveCount(in: scope))
            #expect(
                try stores[0].reader.knownCounts()[scope] == stores[1].reader.knownCounts()[scope])
        }
        for key in ["k0", "k1", "k2", "k3"] {
            #expect(try stores[0].values(prices, key) == stores[1].values(prices, key))
        }
    }
}

/// A store retains superseded records, so that it can restore them after a revocation or a fork.
/// `UndoClass.own.capacity` limits the retained records that their own author superseded.
@Suite struct `The history of superseded records` {
    /// The bodies are empty, so only proofs, hashes and indexes take space.
    @Test(.enabled(if: runsSlowTests))
    func `stops growing on disk, including its proofs`() async throws {
        let mesh = try TestMesh()
        let store = try await mesh.centre(namespaces)
        let writes = try (0..<1000).map { Write(.put, try RecordKey("k\($0)")) }
        var sizes: [Int] = []
        // Each round overwrites all keys. The first 24 rounds fill the history, so the next 12 must
        // add less than 10 % to the size on disk.
        for rounds in [24, 12] {
            for _ in 0..<rounds {
                _ = try await store.writer.write(
                    WriteRequest(scope: Scope("menu@all")!, writes: writes))
                store.writer.waitUntilIdle()
            }
            sizes.append(try store.reader.diskBytes())
        }
        #expect(sizes[1] < UndoClass.own.capacity.bytes)
        #expect(sizes[1] < sizes[0] + sizes[0] / 10)
    }

    @Test(.enabled(if: runsSlowTests))
    func `does not rewrite a commit's proof for each overwritten record`() async throws {
        let mesh = try TestMesh()
        let centre = try await mesh.centre(namespaces)
        let records = DictionaryRecords(root: mesh.root)
        let store = try mesh.dictionaryStore(mesh.identity("s"), records)
        #expect(try await store.reconcile(with: centre) != nil)
        let (importer, editor) = (
            PeerWriter(mesh.identity("importer")), PeerWriter(mesh.identity("editor"))
        )
        for one in [importer, editor] {
            try store.reader.certificates.add(one.identity.certificate)
        }
        let bulk = try (1...1000).map { try importer.record("k\($0)") }
        #expect(try await store.receive(importer.message(prices, bulk)).stored == 1000)
        let before = records.commitsWritten
        var previous: Digest?
        for number in 1...100 as ClosedRange<UInt64> {
            let record = try editor.record("k\(number)", "new", seen: [importer.dot(number)])
            let message = editor.message(
                prices, [record], first: number, previous: previous)
            previous = message.commits[0].header.id(in: mesh.root.meshID)
            #expect(try await store.receive(message).stored == 1)
        }
        // Each new commit writes one row. The row of the imported commit is not rewritten.
        #expect(records.commitsWritten == before + 100)
    }
}
