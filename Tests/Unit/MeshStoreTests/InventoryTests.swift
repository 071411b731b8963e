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

extension Store {
    fileprivate func addRevocation(_ revocation: Revocation) async throws {
        _ = try await withCheckedThrowingContinuation { continuation in
            writer.revocations.add(revocation) { continuation.resume(with: $0) }
        }
    }
}

/// A revocation gives each log of a server a cutoff, which is its last valid sequence number. A
/// stolen key can still sign new commits below the cutoff. A revocation therefore also names
/// inventories, which list the commits that remain valid.
///
/// A `run` is a message that extends a log, and a `fill` offers commits for sequence numbers that
/// the log already has. `reconcile` syncs two stores, and returns nil if they fail to converge.
@Suite struct `A revocation with inventories` {
    private let mesh: TestMesh
    private let centre: Store

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre(["orders": .orders, "prices": .prices])
    }

    /// Opens a site server's store, and fetches the namespace policies from the central server.
    private func syncedStore(_ name: String) async throws -> Store {
        let store = try mesh.store(mesh.identity(name))
        #expect(try await store.reconcile(with: centre) != nil)
        return store
    }

    /// Signs a revocation that keeps valid all of the node's commits that `witness` stores now.
    private func revocation(of node: NodeID, asKnownTo witness: Store) throws -> Revocation {
        let plans = try witness.writer.revocations.planCutoffs(of: node, before: nil)
        return Revocation(
            of: node, created: 1, reason: "", cutoffs: plans.map(\.cutoff), key: mesh.revoke,
            mesh: mesh.root.meshID)
    }

    /// A stolen server's key, its genuine commits, and its revocation.
    private struct Theft {
        let writer: PeerWriter
        let honest: [Commit]
        let document: Revocation
    }

    /// Writes "tea" twice, so that servers which join later never receive the first version.
    private func theft(knownTo witness: Store) async throws -> Theft {
        let identity = mesh.identity("thief")
        try witness.reader.certificates.add(identity.certificate)
        let writer = PeerWriter(identity)
        var honest: [Commit] = []
        for (index, price) in ["1", "2"].enumerated() {
            honest.append(
                writer.commit(
                    prices, [try writer.record("tea", price)], first: UInt64(index) + 1,
                    previous: honest.last?.header.id(in: mesh.root.meshID)))
        }
        _ = try await witness.receive(writer.run(honest))
        let document = try revocation(of: writer.author.node, asKnownTo: witness)
        return Theft(writer: writer, honest: honest, document: document)
    }

    /// Forges a value of "soup" at a sequence number that the thief's log has already used.
    ///
    /// Sends eight forgeries, so that one is likely to have the lower hash and win a fork.
    private func forge(
        _ theft: Theft, at sequence: UInt64, superseding honestRecord: Dot, to store: Store
    ) async throws {
        let previous = sequence == 1 ? nil : theft.honest[0].header.id(in: mesh.root.meshID)
        for attempt in 0..<8 {
            let forged = theft.writer.commit(
                prices,
                [try theft.writer.record("soup", "forged \(attempt)", seen: [honestRecord])],
                first: sequence, previous: previous)
            _ = try await store.receive(theft.writer.fill([forged]))
        }
    }

    @Test(arguments: [1, 2])
    func `refuses forged commits below the cutoff`(sequence: UInt64) async throws {
        let server = try await syncedStore("a")
        let theft = try await theft(knownTo: server)
        try await server.addRevocation(theft.document)
        try await server.put(prices, "soup", "4")
        try await forge(
            theft, at: sequence, superseding: Dot(author: server.reader.author, sequence: 1),
            to: server)
        #expect(try server.values(prices, "soup") == ["4"])
        #expect(try server.values(prices, "tea") == ["2"])
        // A new server receives the same records, and also refuses the forgeries.
        let newcomer = try await syncedStore("b")
        #expect(try await newcomer.reconcile(with: server) != nil)
        try await forge(
            theft, at: sequence, superseding: Dot(author: server.reader.author, sequence: 1),
            to: newcomer)
        #expect(try newcomer.values(prices, "soup") == ["4"])
        #expect(try newcomer.root(of: prices) == server.root(of: prices))
    }

    @Test(arguments: [1, 2])
    func `removes forged commits that arrived before it`(sequence: UInt64)
        async throws
    {
        let (server, newcomer) = (try await syncedStore("a"), try await syncedStore("b"))
        let theft = try await theft(knownTo: server)
        try await server.put(prices, "soup", "4")
        #expect(try await newcomer.reconcile(with: server) != nil)
        try await forge(
            theft, at: sequence, superseding: Dot(author: server.reader.author, sequence: 1),
            to: newcomer)
        #expect(try newcomer.text(prices, "soup")?.hasPrefix("forged") == true)
        try await server.addRevocation(theft.document)
        #expect(try await newcomer.reconcile(with: server) != nil)
        for store in [server, newcomer] {
            #expect(try store.values(prices, "soup") == ["4"])
            #expect(try store.values(prices, "tea") == ["2"])
        }
        #expect(try newcomer.root(of: prices) == server.root(of: prices))
    }

    @Test func `can be split into documents that arrive in any order`()
        async throws
    {
        let (server, peer) = (try await syncedStore("a"), try await syncedStore("b"))
        let identity = mesh.identity("thief")
        // Each of the five starts begins a new log of orders.
        for day in 1...5 {
            let thief = try mesh.store(identity)
            if day == 1 { #expect(try await thief.reconcile(with: centre) != nil) }
            try await thief.put(orders, "o/\(day)", "sold")
            #expect(try await thief.reconcile(with: server) != nil)
            thief.close()
        }
        #expect(try await peer.reconcile(with: server) != nil)
        let node = identity.certificate.node
        let cutoffs = try server.writer.revocations.planCutoffs(of: node, before: nil).map(\.cutoff)
        let parts = Revocation.parts(of: cutoffs, reason: "", countMax: 2).map { share in
            Revocation(
                of: node, created: 1, reason: "", span: share.span, cutoffs: share.cutoffs,
                key: mesh.revoke, mesh: mesh.root.meshID)
        }
        #expect(parts.count == 3)
        let thief = try mesh.store(identity)
        try await thief.put(orders, "o/6", "fraud")
        #expect(try await thief.reconcile(with: server) != nil)
        for part in parts { try await server.addRevocation(part) }
        for part in parts.reversed() { try await peer.addRevocation(part) }
        #expect(try await server.reconcile(with: peer) != nil)
        for store in [server, peer] {
            #expect(try store.reader.liveCount(in: orders) == 5)
            #expect(try store.text(orders, "o/6") == nil)
        }
        #expect(try server.root(of: orders) == peer.root(of: orders))
        // The inventories of all three documents were written.
        #expect(try peer.reader.liveCount(in: Inventory.scope(of: orders)) == 5)
    }

    /// Each start begins a new log, and the second log supersedes all of the first.
    @Test func `restores what the server wrote before the theft`() async throws {
        let server = try await syncedStore("a")
        let identity = mesh.identity("thief")
        for (day, price) in [(1, "honest"), (2, "stolen")] as [(UInt64, String)] {
            let thief = try mesh.store(identity, clock: { 1_700_000_000_000 + day * 86_400_000 })
            if day == 1 { #expect(try await thief.reconcile(with: centre) != nil) }
            try await thief.put(prices, "tea", price)
            #expect(try await thief.reconcile(with: server) != nil)
            thief.close()
        }
        #expect(try server.values(prices, "tea") == ["stolen"])
        let theftTime = 1_700_000_000_000 + 2 * 86_400_000 as UInt64
        let node = identity.certificate.node
        let plans = try server.writer.revocations.planCutoffs(of: node, before: theftTime)
        // Omit the second log, whose cutoff is 0. A revocation voids any log that it does not list.
        let cutoffs = plans.map(\.cutoff).filter { $0.through > 0 }
        let document = Revocation(
            of: node, created: 1, reason: "", cutoffs: cutoffs,
            key: mesh.revoke, mesh: mesh.root.meshID)
        try await server.addRevocation(document)
        #expect(try server.values(prices, "tea") == ["honest"])
    }

    @Test func `must exist before a peer's inventory is stored`() async throws {
        let (server, thief) = (try await syncedStore("a"), try await syncedStore("thief"))
        let list: [UInt8] = Array(repeating: 7, count: 60_000)
        let scope = Inventory.scope(of: prices)
        let write = Write(.put, Inventory.key(of: Inventory.name(of: list)), body: list)
        _ = try await thief.writer.write(WriteRequest(scope: scope, writes: [write]))
        try server.reader.certificates.add(thief.reader.identity.certificate)
        let outcomes = try await server.writer.ingest(thief.allCommits(of: scope))
        #expect(outcomes.map(\.waitsFor) == [.revocation])
        #expect(try server.reader.liveCount(in: scope) == 0)
    }

    @Test func `stores each inventory when several servers are revoked together`()
        async throws
    {
        let server = try await syncedStore("a")
        let writers = ["x", "y"].map { PeerWriter(mesh.identity($0)) }
        for writer in writers {
            try server.reader.certificates.add(writer.identity.certificate)
            let record = try writer.record(writer.identity.certificate.ticket.node)
            _ = try await server.receive(writer.message(prices, [record]))
        }
        let documents = try writers.map { writer in
            try revocation(of: writer.author.node, asKnownTo: server)
        }
        for document in documents { try await server.addRevocation(document) }
        #expect(try server.reader.liveCount(in: Inventory.scope(of: prices)) == 2)
    }

    /// After a fork, the author's later value is not known to supersede its earlier one.
    @Test func `keeps both values of a log that had already forked`() async throws {
        let server = try await syncedStore("a")
        let identity = mesh.identity("copied")
        try server.reader.certificates.add(identity.certificate)
        let writer = PeerWriter(identity)
        func id(_ commit: Commit) -> Digest { commit.header.id(in: mesh.root.meshID) }
        let first = writer.commit(prices, [try writer.record("x")])
        let second = writer.commit(
            prices, [try writer.record("k", "a")], first: 2, previous: id(first))
        let third = writer.commit(
            prices, [try writer.record("k", "b")], first: 3, previous: id(second))
        _ = try await server.receive(writer.run([first, second, third]))
        #expect(try server.values(prices, "k") == ["b"])
        // The lower hash wins a fork, so find a rival that loses.
        var (rival, attempt) = (second, 0)
        while id(rival) <= id(second) {
            rival = writer.commit(
                prices, [try writer.record("y", "\(attempt)")], first: 2, previous: id(first))
            attempt += 1
        }
        #expect(try await server.receive(writer.fill([rival])).isFork)
        #expect(try server.values(prices, "k").sorted() == ["a", "b"])
        let document = try revocation(of: writer.author.node, asKnownTo: server)
        try await server.addRevocation(document)
        let newcomer = try await syncedStore("b")
        #expect(try await newcomer.reconcile(with: server) != nil)
        for store in [server, newcomer] {
            #expect(try store.values(prices, "k").sorted() == ["a", "b"])
        }
        #expect(try newcomer.root(of: prices) == server.root(of: prices))
    }
}
