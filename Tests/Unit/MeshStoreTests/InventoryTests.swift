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
    fileprivate func take(_ revocation: Revocation) async throws {
        _ = try await withCheckedThrowingContinuation { continuation in
            writer.revocations.add(revocation) { continuation.resume(with: $0) }
        }
    }
}

/// A stolen key can sign commits for any sequence number, even below a revocation's cutoff. A
/// revocation therefore names inventories, which list the commits that remain valid.
@Suite struct `A revocation with inventories` {
    private let mesh: TestMesh
    private let centre: Store

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre(["orders": .orders, "prices": .prices])
    }

    private func store(_ name: String) async throws -> Store {
        let store = try mesh.store(mesh.identity(name))
        #expect(try await store.reconcile(with: centre) != nil)
        return store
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
        _ = try await witness.take(writer.run(honest))
        let document = Revocation(
            of: writer.author.node, created: 1, reason: "",
            cuts: try witness.writer.revocations.planCutoffs(of: writer.author.node, before: nil)
                .map(
                    \.cut),
            key: mesh.revoke, mesh: mesh.root.meshID)
        return Theft(writer: writer, honest: honest, document: document)
    }

    /// Sends eight forgeries, so that one is likely to have the lower hash and win a fork.
    private func forge(
        _ theft: Theft, at place: UInt64, over seen: Dot, to store: Store
    ) async throws {
        let previous = place == 1 ? nil : theft.honest[0].header.id(in: mesh.root.meshID)
        for draw in 0..<8 {
            let forged = theft.writer.commit(
                prices, [try theft.writer.record("soup", "forged \(draw)", seen: [seen])],
                first: place, previous: previous)
            _ = try await store.take(theft.writer.fill([forged]))
        }
    }

    @Test(arguments: [1, 2])
    func `refuses forged commits below the cutoff`(place: UInt64) async throws {
        let one = try await store("a")
        let theft = try await theft(knownTo: one)
        try await one.take(theft.document)
        try await one.put(prices, "soup", "4")
        try await forge(
            theft, at: place, over: Dot(author: one.reader.author, sequence: 1), to: one)
        #expect(try one.values(prices, "soup") == ["4"])
        #expect(try one.values(prices, "tea") == ["2"])
        // A new server receives the same records, and also refuses the forgeries.
        let late = try await store("b")
        #expect(try await late.reconcile(with: one) != nil)
        try await forge(
            theft, at: place, over: Dot(author: one.reader.author, sequence: 1), to: late)
        #expect(try late.values(prices, "soup") == ["4"])
        #expect(try late.root(of: prices) == one.root(of: prices))
    }

    @Test(arguments: [1, 2])
    func `removes forged commits that arrived before it`(place: UInt64)
        async throws
    {
        let (one, late) = (try await store("a"), try await store("b"))
        let theft = try await theft(knownTo: one)
        try await one.put(prices, "soup", "4")
        #expect(try await late.reconcile(with: one) != nil)
        try await forge(
            theft, at: place, over: Dot(author: one.reader.author, sequence: 1), to: late)
        #expect(try late.text(prices, "soup")?.hasPrefix("forged") == true)
        try await one.take(theft.document)
        #expect(try await late.reconcile(with: one) != nil)
        for store in [one, late] {
            #expect(try store.values(prices, "soup") == ["4"])
            #expect(try store.values(prices, "tea") == ["2"])
        }
        #expect(try late.root(of: prices) == one.root(of: prices))
    }

    @Test func `can be split into documents that arrive in any order`()
        async throws
    {
        let (one, two) = (try await store("a"), try await store("b"))
        let identity = mesh.identity("thief")
        // Each of the five starts begins a new log of orders.
        for day in 1...5 {
            let thief = try mesh.store(identity)
            if day == 1 { #expect(try await thief.reconcile(with: centre) != nil) }
            try await thief.put(orders, "o/\(day)", "sold")
            #expect(try await thief.reconcile(with: one) != nil)
            thief.close()
        }
        #expect(try await two.reconcile(with: one) != nil)
        let node = identity.certificate.node
        let cuts = try one.writer.revocations.planCutoffs(of: node, before: nil).map(\.cut)
        let parts = Revocation.shares(of: cuts, reason: "", most: 2).map { share in
            Revocation(
                of: node, created: 1, reason: "", span: share.span, cuts: share.cuts,
                key: mesh.revoke, mesh: mesh.root.meshID)
        }
        #expect(parts.count == 3)
        let thief = try mesh.store(identity)
        try await thief.put(orders, "o/6", "fraud")
        #expect(try await thief.reconcile(with: one) != nil)
        for part in parts { try await one.take(part) }
        for part in parts.reversed() { try await two.take(part) }
        #expect(try await one.reconcile(with: two) != nil)
        for store in [one, two] {
            #expect(try store.reader.liveCount(in: orders) == 5)
            #expect(try store.text(orders, "o/6") == nil)
        }
        #expect(try one.root(of: orders) == two.root(of: orders))
        // The inventories of all three documents were written.
        #expect(try two.reader.liveCount(in: Inventory.scope(of: orders)) == 5)
    }

    /// Each start begins a new log, and the second log supersedes all of the first.
    @Test func `restores what the server wrote before the theft`() async throws {
        let one = try await store("a")
        let identity = mesh.identity("thief")
        for (day, price) in [(1, "honest"), (2, "stolen")] as [(UInt64, String)] {
            let thief = try mesh.store(identity, clock: { 1_700_000_000_000 + day * 86_400_000 })
            if day == 1 { #expect(try await thief.reconcile(with: centre) != nil) }
            try await thief.put(prices, "tea", price)
            #expect(try await thief.reconcile(with: one) != nil)
            thief.close()
        }
        #expect(try one.values(prices, "tea") == ["stolen"])
        let since = 1_700_000_000_000 + 2 * 86_400_000 as UInt64
        let node = identity.certificate.node
        let document = Revocation(
            of: node, created: 1, reason: "",
            cuts: try one.writer.revocations.planCutoffs(of: node, before: since).map(\.cut).filter
            {
                $0.through > 0
            },
            key: mesh.revoke, mesh: mesh.root.meshID)
        try await one.take(document)
        #expect(try one.values(prices, "tea") == ["honest"])
    }

    @Test func `must exist before a peer's inventory is stored`() async throws {
        let (one, thief) = (try await store("a"), try await store("thief"))
        let list: [UInt8] = Array(repeating: 7, count: 60_000)
        let scope = Inventory.scope(of: prices)
        let write = Write(.put, Inventory.key(of: Inventory.name(of: list)), body: list)
        _ = try await thief.writer.write(WriteRequest(scope: scope, writes: [write]))
        try one.reader.certificates.add(thief.reader.identity.certificate)
        let outcomes = try await one.writer.ingest(thief.everything(of: scope))
        #expect(outcomes.map(\.waits) == [.revocation])
        #expect(try one.reader.liveCount(in: scope) == 0)
    }

    @Test func `stores each inventory when several servers are revoked together`()
        async throws
    {
        let one = try await store("a")
        let writers = ["x", "y"].map { PeerWriter(mesh.identity($0)) }
        for writer in writers {
            try one.reader.certificates.add(writer.identity.certificate)
            let record = try writer.record(writer.identity.certificate.ticket.node)
            _ = try await one.take(writer.message(prices, [record]))
        }
        let documents = try writers.map { writer in
            Revocation(
                of: writer.author.node, created: 1, reason: "",
                cuts: try one.writer.revocations.planCutoffs(of: writer.author.node, before: nil)
                    .map(
                        \.cut),
                key: mesh.revoke, mesh: mesh.root.meshID)
        }
        for document in documents { try await one.take(document) }
        #expect(try one.reader.liveCount(in: Inventory.scope(of: prices)) == 2)
    }

    /// After a fork, the author's later value is not known to supersede its earlier one.
    @Test func `keeps both values of a log that had already forked`() async throws {
        let one = try await store("a")
        let identity = mesh.identity("copied")
        try one.reader.certificates.add(identity.certificate)
        let writer = PeerWriter(identity)
        func id(_ commit: Commit) -> Digest { commit.header.id(in: mesh.root.meshID) }
        let first = writer.commit(prices, [try writer.record("x")])
        let second = writer.commit(
            prices, [try writer.record("k", "a")], first: 2, previous: id(first))
        let third = writer.commit(
            prices, [try writer.record("k", "b")], first: 3, previous: id(second))
        _ = try await one.take(writer.run([first, second, third]))
        #expect(try one.values(prices, "k") == ["b"])
        // The lower hash wins a fork, so find a rival that loses.
        var (rival, draw) = (second, 0)
        while id(rival) <= id(second) {
            rival = writer.commit(
                prices, [try writer.record("y", "\(draw)")], first: 2, previous: id(first))
            draw += 1
        }
        #expect(try await one.take(writer.fill([rival])).isFork)
        #expect(try one.values(prices, "k").sorted() == ["a", "b"])
        let document = Revocation(
            of: writer.author.node, created: 1, reason: "",
            cuts: try one.writer.revocations.planCutoffs(of: writer.author.node, before: nil).map(
                \.cut),
            key: mesh.revoke, mesh: mesh.root.meshID)
        try await one.take(document)
        let late = try await store("b")
        #expect(try await late.reconcile(with: one) != nil)
        for store in [one, late] {
            #expect(try store.values(prices, "k").sorted() == ["a", "b"])
        }
        #expect(try late.root(of: prices) == one.root(of: prices))
    }
}
