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
    private let till: Store
    private let identity: DataDirectory.Identity

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre(["prices": .prices, "orders": .orders])
        till = try mesh.store(mesh.identity("till"))
        #expect(try await till.reconcile(with: centre) != nil)
        identity = mesh.identity("neighbour")
    }

    /// Returns the neighbour's store, in which the second commit of each scope is corrupt.
    private func damaged() async throws -> Store {
        let store = try mesh.store(identity)
        for scope in [prices, orders] {
            for index in 1...3 { try await till.put(scope, "k\(index)", "v\(index)") }
        }
        #expect(try await store.reconcile(with: till) != nil)
        store.close()
        try mesh.rot(
            identity,
            """
            UPDATE batch SET signature = zeroblob(64) WHERE first = 2 AND scope IN
                (SELECT id FROM scope WHERE name LIKE '%@site/s1')
            """)
        let opened = try mesh.store(identity)
        try opened.scrubAll()
        #expect(try opened.reader.damageCount() == 2)
        #expect(try await opened.reconcile(with: centre) != nil)
        #expect(try centre.text(prices, "k2") == nil)
        return opened
    }

    @Test func `replicates after its holder rewrites it`() async throws {
        let store = try await damaged()
        store.writer.rewriteUnproven()
        store.writer.settle()
        #expect(try store.reader.damageCount() == 0)
        #expect(try await store.reconcile(with: centre) != nil)
        for scope in [prices, orders] {
            #expect(try store.values(scope, "k2") == ["v2"])
            #expect(try centre.values(scope, "k2") == ["v2"])
        }
        #expect(store.reader.statistics.counts.rewritten == 2)
    }

    @Test func `does not conflict with its rewrite when the author returns`() async throws {
        let store = try await damaged()
        store.writer.rewriteUnproven()
        store.writer.settle()
        #expect(try await store.reconcile(with: centre) != nil)
        #expect(try await till.reconcile(with: centre) != nil)
        #expect(try await till.reconcile(with: store) != nil)
        for one in [till, store, centre] { #expect(try one.values(prices, "k2") == ["v2"]) }
    }

    @Test func `is not rewritten while a server of its site is unreachable`() async throws {
        let store = try await damaged()
        // Its author has deleted it meanwhile.
        try await till.delete(prices, "k2")
        store.writer.rewriteUnproven(exceptOf: ["s1"])
        store.writer.settle()
        #expect(store.reader.statistics.counts.rewritten == 0)
        #expect(try await till.reconcile(with: store) != nil)
        #expect(try store.values(prices, "k2") == [])
        #expect(try store.values(orders, "k2") == ["v2"])
    }

    @Test func `is not resurrected by a rewrite during a concurrent deletion`() async throws {
        let store = try await damaged()
        let deletion = Write(.delete, try RecordKey("k2"))
        async let deleted = store.writer.write(WriteRequest(scope: prices, writes: [deletion]))
        store.writer.rewriteUnproven()
        _ = try await deleted
        store.writer.settle()
        #expect(try await store.reconcile(with: centre) != nil)
        for one in [store, centre] { #expect(try one.values(prices, "k2") == []) }
    }

    @Test func `is not rewritten if its author supplies the signature first`() async throws {
        let store = try await damaged()
        #expect(try await till.reconcile(with: store) != nil)
        #expect(try store.reader.damageCount() == 0)
        store.writer.rewriteUnproven()
        store.writer.settle()
        #expect(store.reader.statistics.counts.rewritten == 0)
        #expect(try store.root(of: prices) == till.root(of: prices))
    }
}
