// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

private let prices = Scope(namespace: "prices", audience: .site("s1"))

extension Store {
    fileprivate func page(
        after cursors: BarrierCursors = BarrierCursors(), _ content: PageRequest.Content = .records
    ) throws -> StatePage {
        let page = try reader.barriers.page(PageRequest(prices, after: cursors, content: content))
        return try #require(page)
    }

    fileprivate func coverage(of page: StatePage) throws -> Coverage {
        try reader.barriers.check(page.listing).coverage
    }

    /// The revision that this store reports as a replica.
    fileprivate func revision() throws -> [UInt8] {
        try reader.barriers.check(ScopeListing(scope: prices)).revision
    }
}

extension StatePage {
    fileprivate var sequences: [[UInt64]] { listing.logs.map(\.sequences) }

    /// The cursors once a replica covers the whole page.
    fileprivate var cursors: BarrierCursors {
        var cursors: BarrierCursors = start
        for (log, end) in zip(listing.logs, ends) { cursors.positions[log.author] = end }
        return cursors
    }
}

/// A source lists its live records, and a replica checks whether it has them or their successors.
/// `writer` is a third server, whose commit `whole` puts the keys `a` and `b`.
@Suite(.serialized) struct `The store's side of a barrier` {
    enum Limit: CaseIterable, Sendable { case logs, leaves, records }

    private let mesh: TestMesh
    private let centre: Store
    private let writer: PeerWriter
    private let whole: Commit

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre(["prices": .prices])
        writer = PeerWriter(mesh.identity("w"))
        whole = writer.commit(prices, [try writer.record("a"), try writer.record("b")])
    }

    private func prepare(_ store: Store, with commit: Commit?) async throws -> Store {
        #expect(try await store.reconcile(with: centre) != nil)
        try store.reader.certificates.add(writer.identity.certificate)
        if let commit { #expect(try await store.receive(writer.run([commit])).hasAdvanced) }
        return store
    }

    private func open(_ kind: StoreKind, _ name: String, with commit: Commit?) async throws -> Store
    {
        try await prepare(kind.open(mesh, mesh.identity(name)), with: commit)
    }

    private func partial() -> Commit {
        let omitted: Digest = Record.id(of: whole.records[0], in: mesh.root.meshID)
        return Commit(
            header: whole.header, signature: whole.signature,
            proof: whole.proof.dropping([0: omitted]), records: [whole.records[1]])
    }

    @Test(arguments: StoreKind.allCases)
    func `finds a replica behind, and then equal`(kind: StoreKind) async throws {
        let source: Store = try await open(kind, "a", with: whole)
        let replica: Store = try await open(kind, "b", with: nil)
        let digest: StatePage = try source.page(.digest)
        #expect(digest.listing.logs.isEmpty && !digest.isLast)
        let before: Coverage = try replica.coverage(of: source.page(.digestAndRecords))
        #expect(!before.isEqual && before.isBehind && before.covered == [false])
        _ = try await replica.receive(writer.run([whole]))
        #expect(try replica.coverage(of: digest).isEqual)
        #expect(try replica.coverage(of: source.page()).covered == [true])
    }

    @Test(arguments: StoreKind.allCases)
    func `does not cover an omitted record until it is filled in`(kind: StoreKind) async throws {
        let page: StatePage = try await open(kind, "a", with: whole).page()
        let replica: Store = try await open(kind, "b", with: partial())
        let (before, revision) = (try replica.coverage(of: page), try replica.revision())
        #expect(before.covered == [false] && !before.isBehind)
        _ = try await replica.receive(writer.fill([whole]))
        #expect(try replica.coverage(of: page).covered == [true])
        #expect(try replica.revision() != revision)
    }

    @Test(arguments: StoreKind.allCases)
    func `covers a record that it has superseded or deleted`(kind: StoreKind) async throws {
        let store: Store = try await open(kind, "a", with: whole)
        let page: StatePage = try store.page()
        try await store.put(prices, "a", "newer")
        #expect(try store.coverage(of: page).covered == [true])
        try await store.delete(prices, "b")
        #expect(try store.coverage(of: page).covered == [true])
    }

    @Test(arguments: StoreKind.allCases)
    func `does not cover the other branch of a fork`(kind: StoreKind) async throws {
        let page: StatePage = try await open(kind, "a", with: whole).page()
        let rival: Commit = writer.commit(
            prices, [try writer.record("a"), try writer.record("b", "other")])
        let coverage: Coverage = try await open(kind, "b", with: rival).coverage(of: page)
        #expect(coverage.covered == [false] && !coverage.isBehind)
    }

    @Test(arguments: StoreKind.allCases)
    func `lists only newer records until a fill voids the cursors`(kind: StoreKind) async throws {
        let store: Store = try await open(kind, "a", with: partial())
        let first: StatePage = try store.page()
        #expect(first.sequences == [[2]])
        for value in ["old", "new"] { try await store.put(prices, "c", value) }
        let second: StatePage = try store.page(after: first.cursors)
        #expect(second.isContinuation && second.isLast)
        #expect(second.listing.logs.map(\.author) == [store.reader.author])
        #expect(second.sequences == [[2]])
        _ = try await store.receive(writer.fill([whole]))
        let third: StatePage = try store.page(after: second.cursors)
        #expect(!third.isContinuation)
        #expect(Set(third.sequences) == [[1, 2], [2]])
    }

    @Test(arguments: StoreKind.allCases)
    func `lists a record again that a fork has revived`(kind: StoreKind) async throws {
        let store: Store = try await open(kind, "a", with: nil)
        let old: Dot = try #require(try await store.put(prices, "tea", "old").dot)
        let loser: Commit = writer.commit(prices, [try writer.record("tea", seen: [old])])
        var (winner, attempt) = (loser, 0)
        while winner.header.id(in: mesh.root.meshID) >= loser.header.id(in: mesh.root.meshID) {
            attempt += 1
            winner = writer.commit(prices, [try writer.record("other", "\(attempt)")])
        }
        _ = try await store.receive(writer.run([loser]))
        let before: StatePage = try store.page()
        #expect(before.listing.logs.map(\.author) == [writer.author])
        _ = try await store.receive(writer.fill([winner]))
        let after: StatePage = try store.page(after: before.cursors)
        #expect(Set(after.listing.logs.map(\.author)) == [writer.author, old.author])
    }

    /// This needs thousands of records, so it runs on only one kind of store.
    @Test(.enabled(if: runsSlowTests), arguments: [StoreKind.allCases[0]], Limit.allCases)
    func `leaves the record beyond a limit to the next page`(kind: StoreKind, limit: Limit)
        async throws
    {
        let store: Store = try await open(kind, "a", with: nil)
        let count: Int = try await fill(store, beyond: limit)
        let first: StatePage = try store.page()
        let second: StatePage = try store.page(after: first.cursors)
        #expect([first, second].map { $0.sequences.joined().count } == [count, 1])
        #expect([first, second].map(\.isLast) == [false, true])
        #expect([first, second].map { $0.listing.root != nil } == [true, false])
        for page in [first, second] {
            var listing: ScopeListing = page.listing
            listing.root = nil
            let probe = try Probe(decoding: Probe(listing, target: .receiver, lane: 0).encoded)
            let covered: [Bool] = try store.reader.barriers.check(probe.listing).coverage.covered
            #expect(covered == page.ends.map { _ in true })
        }
    }

    /// Stores one live record more than a limit lets a page have, and returns what it lets it have.
    private func fill(_ store: Store, beyond limit: Limit) async throws -> Int {
        switch limit {
        case .logs:
            for number in 0...ScopeListing.logsMax {
                let peer = PeerWriter(mesh.identity("p\(number)"))
                try store.reader.certificates.add(peer.identity.certificate)
                _ = try await store.receive(peer.message(prices, [try peer.record("k\(number)")]))
            }
            return ScopeListing.logsMax
        case .leaves:
            // A sender omits the commits between these if their records are superseded.
            let commits: [Commit] = try (0...UInt64(ScopeListing.leavesMax)).map {
                writer.commit(
                    prices, [try writer.record("k\($0)")], first: 1 + $0 * DigestTree.leafSpan)
            }
            for start in stride(from: 0, to: commits.count, by: 64) {
                let after: UInt64 = start == 0 ? 0 : commits[start - 1].header.last
                _ = try await store.receive(
                    writer.run(Array(commits[start...].prefix(64)), after: after))
            }
            return ScopeListing.leavesMax
        case .records:
            let records: [Record] = try (0...ScopeListing.recordsMax).map {
                try writer.record("k\($0)")
            }
            var previous: Digest = .zero
            for start in stride(from: 0, to: records.count, by: 1000) {
                let commit: Commit = writer.commit(
                    prices, Array(records[start...].prefix(1000)), first: UInt64(start + 1),
                    previous: previous)
                _ = try await store.receive(writer.run([commit]))
                previous = commit.header.id(in: mesh.root.meshID)
            }
            return ScopeListing.recordsMax
        }
    }

    /// Each case damages the only live version of `a`. If `a` is overwritten, the listed version's
    /// row stays intact.
    @Test(
        arguments: ["DELETE FROM record", "UPDATE record SET bytes = zeroblob(40)"], [false, true])
    func `neither lists nor covers what corruption has destroyed`(sql: String, isOverwritten: Bool)
        async throws
    {
        let identity: DataDirectory.Identity = mesh.identity("a")
        let store: Store = try await prepare(mesh.store(identity), with: whole)
        let intact: StatePage = try store.page()
        #expect(!intact.condition.hasHoles)
        if isOverwritten { try await store.put(prices, "a", "newer") }
        store.close()
        try mesh.corrupt(identity, "\(sql) WHERE key = 'a' AND gone IS NULL")
        let damaged: Store = try mesh.store(identity)
        let revision: [UInt8] = try damaged.revision()
        try damaged.scrubAll()
        #expect(try damaged.revision() != revision)
        #expect(try damaged.coverage(of: intact).covered == [false])
        let page: StatePage = try damaged.page()
        #expect(page.condition.hasHoles && page.sequences == [[2]])
    }
}
