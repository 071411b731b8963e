// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshSQLite
import MeshStore
import MeshTesting
import MeshTrust
import Testing

private let prices = Scope("prices@site/s1")!
private let orders = Scope("orders@site/s1")!

/// Each test produces an anomaly that Guarantees.md admits. If it disappears, update that page.
@Suite struct `An exception to the guarantees` {
    private let mesh: TestMesh
    private let one: Store
    private let other: Store

    init() async throws {
        mesh = try TestMesh()
        let centre = try await mesh.centre(["prices": .prices, "orders": .orders])
        one = try mesh.store(mesh.identity("one"), clock: { 1_700_000_060_000 })
        other = try mesh.store(mesh.identity("other"), clock: { 1_700_000_030_000 })
        for store in [one, other] { #expect(try await store.reconcile(with: centre) != nil) }
        #expect(try await one.reconcile(with: other) != nil)
    }

    private func write(_ text: String) throws -> Write {
        Write(.put, try RecordKey("tea"), contentType: "text/plain", body: Array(text.utf8))
    }

    /// Both servers apply one request, and only the attempt that seems earlier is kept. Revoking
    /// the server of that attempt removes it too, so the old value returns.
    @Test func `lets a stolen server undo an overwrite for good`() async throws {
        let overwrite = WriteRequest(
            scope: prices, writes: [try write("new")], idempotency: ("a", .zero))
        try await one.put(prices, "tea", "old")
        _ = try await one.writer.write(overwrite)
        // The other server's clock is behind, so its attempt seems the earlier one.
        _ = try await other.writer.write(overwrite)
        for _ in 0..<2 { #expect(try await one.reconcile(with: other) != nil) }
        let revocation = Revocation(
            of: other.reader.author.node, created: 1, reason: "", cutoffs: [], key: mesh.revoke,
            mesh: mesh.root.meshID)
        _ = try await withCheckedThrowingContinuation { continuation in
            one.writer.revocations.add(revocation) { continuation.resume(with: $0) }
        }
        #expect(try one.values(prices, "tea") == ["old"])
    }

    @Test func `shows one namespace of a batch before the other`() async throws {
        let parts = try [prices, orders].map {
            WriteRequest.Part(scope: $0, writes: [try write("1")])
        }
        _ = try await one.writer.write(WriteRequest(parts[0], [parts[1]]))
        try other.reader.certificates.add(one.reader.identity.certificate)
        for message in try one.reader.streams.next(.tail(prices, one.reader.author, after: 0))
            .messages
        {
            _ = try await other.receive(message)
        }
        #expect(try [prices, orders].map { try other.values($0, "tea") } == [["1"], []])
        #expect(try await one.reconcile(with: other) != nil)
        #expect(try other.values(orders, "tea") == ["1"])
    }

    /// A server writes "old", begins a new log and overwrites it with "lost". A peer overwrites
    /// that with "new". Only the new log's first commit declares (`inherits`) that it follows the
    /// old log. If that commit is never applied, nothing supersedes "old", which stays beside
    /// "new".
    @Test(arguments: [false, true])
    func `revives a value that only a lost first commit replaced`(isLost: Bool) async throws {
        let (server, peer) = (mesh.identity("till"), PeerWriter(mesh.identity("peer")))
        let (first, second) = (PeerWriter(server, generation: 1), PeerWriter(server, generation: 2))
        for identity in [server, peer.identity] {
            try one.reader.certificates.add(identity.certificate)
        }
        _ = try await one.receive(first.message(prices, [first.record("tea", "old")]))
        // The commit waits for a record that never arrives, so only its header is kept.
        let unknown: [Dot] = isLost ? [PeerWriter(mesh.identity("gone")).dot(1)] : []
        _ = try await one.receive(
            second.message(
                prices, [second.record("tea", "lost", seen: unknown)],
                inherits: [LineageEntry(generation: WriterGeneration(1), through: 1)]))
        _ = try await one.receive(
            peer.message(prices, [peer.record("tea", "new", seen: [second.dot(1)])]))
        #expect(try one.values(prices, "tea").sorted() == (isLost ? ["new", "old"] : ["new"]))
    }

    /// Why a stock counter goes below its floor of zero. Normally a server subtracts only its
    /// allotted part of the stock, its *rights*.
    enum Oversale: CaseIterable {
        /// - `noFloor`: a decrement does not ask for the floor check.
        /// - `retriedAddition`: two servers both apply a retried addition.
        /// - `rightsTakenOver`: a server takes the rights of one that it wrongly thinks has gone.
        /// - `clonedServer`: a copy of a server uses the same rights as the original.
        case noFloor, retriedAddition, rightsTakenOver, clonedServer
    }

    @Test(arguments: Oversale.allCases)
    func `sells the last item twice`(cause: Oversale) async throws {
        let site = try await MergeSite()
        var seller: Store = site.other
        // Stock one item. The arguments are the counter, the amount and the idempotency key.
        _ = try await site.one.add("a", 1, "in")
        if cause != .retriedAddition { try await site.sync() }
        switch cause {
        case .noFloor: break
        case .retriedAddition: _ = try await seller.add("a", 1, "in")
        case .rightsTakenOver:
            let servers: [RightsDirectory.Server] = [
                .init(site.one.reader.author.node, .former),
                .init(seller.reader.author.node, .alive),
            ]
            seller.reader.rights.apply(.site(seller.reader.site, servers))
        case .clonedServer:
            seller = try Store(
                path: site.mesh.path(site.one.reader.identity) + ".copy",
                identity: site.one.reader.identity,
                lock: nil, wallMilliseconds: { 1_700_000_000_000 })
            #expect(try await seller.reconcile(with: site.other) != nil)
        }
        _ = try await site.one.add("a", -1, "first", hasFloor: true)
        _ = try await seller.add("a", -1, "second", hasFloor: cause != .noFloor)
        if cause == .clonedServer { #expect(try await seller.reconcile(with: site.other) != nil) }
        try await site.sync()
        #expect(try site.other.json(stock, "a") == #"{"value":-1}"#)
    }
}
