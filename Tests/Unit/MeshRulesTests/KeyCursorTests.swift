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
import Testing

@Suite(.serialized) struct `Bulk reads` {
    private let prices: Scope = Scope("prices@site/s1")!

    /// A store with one commit from a new peer for each list of keys and times.
    private func store(_ kind: StoreKind, in mesh: TestMesh, _ commits: [[(String, UInt64)]])
        async throws -> Store
    {
        let centre: Store = try await mesh.centre(["prices": .prices])
        defer { centre.close() }
        let store: Store = try kind.open(mesh, mesh.identity("a"))
        #expect(try await store.reconcile(with: centre) != nil)
        for (number, records) in commits.enumerated() {
            try await send(records, from: PeerWriter(mesh.identity("p\(number)")), to: store)
        }
        return store
    }

    private func send(_ records: [(String, UInt64)], from peer: PeerWriter, to store: Store)
        async throws
    {
        try store.reader.certificates.add(peer.identity.certificate)
        _ = try await store.receive(
            peer.message(prices, records.map { try peer.record($0, stamp: $1 << 16) }))
    }

    @Test(arguments: SigningContext.allCases, [0, 1, 2000])
    func `hash a message without building it`(context: SigningContext, count: Int) {
        let mesh: MeshID = TestMesh.bytes(1, 2)
        let body: [UInt8] = Array(repeating: 7, count: count)
        let expected: Digest = Blake2b.hash(context.message(mesh: mesh, body: body))
        #expect(context.hash(mesh: mesh, body: body) == expected)
    }

    @Test(arguments: StoreKind.allCases)
    func `see all siblings of a key together`(kind: StoreKind) async throws {
        let mesh = try TestMesh()
        // The 64th row, where a batch of PostgreSQL would end, is the first of its key's three.
        let keys: [String] = (10..<40).map { "k\($0)" }
        let shared: [(String, UInt64)] = keys.map { ($0, 1) }
        let store: Store = try await store(
            kind, in: mesh, [shared, shared, shared + [("j", 1), ("l", 1)]])
        defer { withExtendedLifetime(mesh) { store.close() } }
        for descends in [false, true] {
            var cursor = KeyCursor(prefix: Array("k".utf8), descends: descends)
            var states: [KeyState] = []
            while !cursor.isFinished {
                try store.reader.read {
                    try cursor.read(prices, in: $0) { rows in
                        states.append(try rows.state())
                        return states.count < 25
                    }
                }
            }
            #expect(states.map(\.key.description) == (descends ? keys.reversed() : keys))
            #expect(states.allSatisfy { $0.versions.count == 3 })
        }
        let feed = try store.reader.changes(after: .beginning, limit: 1000) { $0 == prices }
        let counts: [Int] = feed.changes.compactMap { $0.state?.versions.count }
        #expect(counts == Array(repeating: 3, count: 90) + [1, 1])
    }

    @Test func `list the newest first although records arrive out of order`() async throws {
        let mesh = try TestMesh()
        let commits: [[(String, UInt64)]] = (0..<3).map { (peer: UInt64) in
            (0..<700).map { (number: UInt64) in ("k\(peer)/\(number)", 9000 - 10 * number - peer) }
        }
        let store: Store = try await store(.sqlite, in: mesh, commits)
        defer { withExtendedLifetime(mesh) { store.close() } }
        let index = FieldIndex(of: store.reader, path: nil)
        func newest() async throws -> (keys: [String], read: Int) {
            var query = Query("prices", at: .one("s1"))
            query.orders = [Query.Order(.written, descends: true)]
            query.limit = 4
            query.scan = .start
            var page: ResultPage = try await index.scan(query)
            while let token: String = page.scan?.resume {
                query.scan = .resume(token: token)
                page = try await index.scan(query)
            }
            return (page.hits.map(\.hit.state.key.description), try #require(page.scan).read)
        }
        #expect(try await newest().keys == ["k0/0", "k1/0", "k2/0", "k0/1"])
        let late: [(String, UInt64)] = [
            ("future", 1 << 44), ("between", 8995), ("k1/0", 2), ("old", 1),
        ]
        try await send(late, from: PeerWriter(mesh.identity("late")), to: store)
        try await store.delete(prices, "k0/0")
        let page: (keys: [String], read: Int) = try await newest()
        #expect(page.keys == ["future", "k1/0", "k2/0", "between"] && page.read < 20)
    }
}
