// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import Testing

private let prices = Scope("prices@site/s1")!
private let orders = Scope("orders@site/s1")!

/// One server wrote records that only its neighbour has received. The signature of their commit is
/// corrupt at the neighbour, which can therefore read them but not replicate them.
@Suite struct `A record whose commit signature is corrupt` {
    private let mesh: TestMesh
    private let centre: Store
    private let author: Store
    private let identity: DataDirectory.Identity

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre(["prices": .prices, "orders": .orders])
        author = try mesh.store(mesh.identity("till"))
        #expect(try await author.reconcile(with: centre) != nil)
        identity = mesh.identity("neighbour")
    }

    /// Returns the neighbour's store, in which the second commit of each scope is corrupt. The
    /// table `batch` holds the commits, and `first` is a commit's first sequence number.
    private func corruptNeighbour() async throws -> Store {
        let store = try mesh.store(identity)
        for scope in [prices, orders] {
            for index in 1...3 { try await author.put(scope, "k\(index)", "v\(index)") }
        }
        #expect(try await store.reconcile(with: author) != nil)
        store.close()
        try mesh.corrupt(
            identity,
            """
            UPDATE batch SET signature = zeroblob(64) WHERE first = 2 AND scope IN
                (SELECT id FROM scope WHERE name LIKE '%@site/s1')
            """)
        let opened = try mesh.store(identity)
        try opened.scrubAll()
        #expect(try opened.reader.lostRecordCount() == 2)
        #expect(try await opened.reconcile(with: centre) != nil)
        #expect(try centre.text(prices, "k2") == nil)
        return opened
    }

    @Test func `replicates after its holder rewrites it`() async throws {
        let store = try await corruptNeighbour()
        store.writer.rewriteUnsigned()
        store.writer.waitUntilIdle()
        #expect(try store.reader.lostRecordCount() == 0)
        #expect(try await store.reconcile(with: centre) != nil)
        for scope in [prices, orders] {
            #expect(try store.values(scope, "k2") == ["v2"])
            #expect(try centre.values(scope, "k2") == ["v2"])
        }
        #expect(store.reader.statistics.counts.rewritten == 2)
    }

    @Test func `does not conflict with its rewrite when the author returns`() async throws {
        let store = try await corruptNeighbour()
        store.writer.rewriteUnsigned()
        store.writer.waitUntilIdle()
        #expect(try await store.reconcile(with: centre) != nil)
        #expect(try await author.reconcile(with: centre) != nil)
        #expect(try await author.reconcile(with: store) != nil)
        for server in [author, store, centre] { #expect(try server.values(prices, "k2") == ["v2"]) }
    }

    @Test func `is not rewritten while a server of its site is unreachable`() async throws {
        let store = try await corruptNeighbour()
        // Its author has deleted it meanwhile.
        try await author.delete(prices, "k2")
        store.writer.rewriteUnsigned(exceptOf: ["s1"])
        store.writer.waitUntilIdle()
        #expect(store.reader.statistics.counts.rewritten == 0)
        #expect(try await author.reconcile(with: store) != nil)
        #expect(try store.values(prices, "k2") == [])
        #expect(try store.values(orders, "k2") == ["v2"])
    }

    @Test func `is not resurrected by a rewrite during a concurrent deletion`() async throws {
        let store = try await corruptNeighbour()
        let deletion = Write(.delete, try RecordKey("k2"))
        async let deleted = store.writer.write(WriteRequest(scope: prices, writes: [deletion]))
        store.writer.rewriteUnsigned()
        _ = try await deleted
        store.writer.waitUntilIdle()
        #expect(try await store.reconcile(with: centre) != nil)
        for server in [store, centre] { #expect(try server.values(prices, "k2") == []) }
    }

    @Test func `is not rewritten if its author supplies the signature first`() async throws {
        let store = try await corruptNeighbour()
        #expect(try await author.reconcile(with: store) != nil)
        #expect(try store.reader.lostRecordCount() == 0)
        store.writer.rewriteUnsigned()
        store.writer.waitUntilIdle()
        #expect(store.reader.statistics.counts.rewritten == 0)
        #expect(try store.root(of: prices) == author.root(of: prices))
    }
}
