// SPDX-License-Identifier: Apache-2.0

import Foundation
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

extension Store {
    /// The number of logs that anti-entropy compares, not counting lineage summaries.
    fileprivate func comparedLogs() throws -> Int {
        try reader.consult { try $0.logs(of: prices) }.count { !$0.author.life.isSeal }
    }
}

/// Each reboot begins a writer generation with a new log. Generations form chains, called lineages,
/// of four in these tests. A signed summary of a full lineage lets servers drop its empty logs.
@Suite(.serialized) struct `A server that is rebooted often` {
    private let mesh: TestMesh
    private let centre: Store
    private let identity: DataDirectory.Identity

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre(["prices": .prices])
        identity = mesh.identity("till")
    }

    private func boot(_ work: (Store) async throws -> Void) async throws {
        let path = mesh.path(identity)
        let trust = TrustDirectory(root: mesh.root, own: identity.certificate)
        let till = try Store(
            records: SQLiteRecords(path: path, trust: trust),
            notes: SQLiteNotes(path: path + "-notes"),
            identity: identity, lock: nil, wallMilliseconds: { 1_700_000_000_000 }, lineageLives: 4)
        defer { till.close() }
        #expect(try await till.reconcile(with: centre) != nil)
        try await work(till)
        #expect(try await till.reconcile(with: centre) != nil)
    }

    private func pass(days: Int) async throws {
        for day in 1...days { try await boot { try await $0.put(prices, "tea", "\(day)") } }
    }

    private func join(_ name: String, _ kind: StoreKind = .sqlite) async throws -> Store {
        let store = try kind.open(mesh, mesh.identity(name))
        #expect(try await store.reconcile(with: centre) != nil)
        return store
    }

    private func revoke(_ node: NodeID, cuts: [Revocation.Cut]) async throws {
        let revocation = Revocation(
            of: node, created: 1, reason: "", cuts: cuts, key: mesh.revoke, mesh: mesh.root.meshID)
        _ = try await withCheckedThrowingContinuation { continuation in
            centre.writer.revocations.add(revocation) { continuation.resume(with: $0) }
        }
    }

    private var sealer: PeerWriter { PeerWriter(identity, life: Life(sealing: 1).value) }

    /// A summary of one generation. All have the same author, so any two of them are a fork.
    private func seal(_ life: Life) -> Commit {
        let header = CommitHeader(
            scope: prices, author: sealer.author, first: 1, count: 1, previous: .zero,
            root: .zero, policy: sealer.policy(of: "prices"),
            inherits: [Inheritance(life: life, through: 1)])
        let signature = identity.nodeKey.sign(
            header.encoded, for: .commit, in: mesh.root.meshID)
        return Commit(
            header: header, signature: signature, proof: CommitProof(noneOf: header),
            records: [])
    }

    @Test func `has the same record counts in the cache as on disk`() async throws {
        func check(_ store: Store) throws {
            store.writer.settle()
            let stored: [Scope: UInt64] = try store.reader.read { try $0.knownCounts() }
            #expect(try store.reader.knownCounts() == stored)
        }
        for day in 1...10 {
            try await boot { till in
                try check(till)
                try await till.put(prices, "tea", "\(day)")
                try check(till)
            }
            try check(centre)
        }
        try await revoke(identity.certificate.node, cuts: [])
        try check(centre)
    }

    @Test func `keeps its record counts cached after an ordinary commit`() async throws {
        try await boot { till in
            till.writer.settle()
            centre.writer.settle()
            _ = try (till.reader.knownCounts(), centre.reader.knownCounts())
            try await till.put(prices, "tea", "1")
            _ = try await centre.writer.ingest(till.everything(of: prices))
            for store in [till, centre] {
                let counts: [Scope: UInt64]? = try CacheOnly.attempt {
                    try store.reader.knownCounts()
                }
                #expect(counts?[prices] == 1)
            }
        }
    }

    @Test(.enabled(if: runsSlowTests), arguments: StoreKind.allCases)
    func `sends a new server only its last lineage and the logs with live records`(kind: StoreKind)
        async throws
    {
        try await boot { try await $0.put(prices, "soup", "first day") }
        try await pass(days: 15)
        let late = try await join("late", kind)
        #expect(try [centre, late].map { try $0.comparedLogs() } == [5, 5])
        #expect(try late.values(prices, "tea") == ["15"])
        #expect(try late.values(prices, "soup") == ["first day"])
        // Neither server appears to lag, and a feed consumer can fail over between them.
        #expect(try [centre, late].map { try $0.reader.knownCounts()[prices] } == [16, 16])
        let place = try centre.reader.bookmarks.make(
            at: centre.reader.lastPosition, of: "app", since: 0
        ) {
            $0 == prices
        }
        #expect(
            try late.reader.bookmarks.resume(#require(place), of: centre.reader.epoch) {
                $0 == prices
            } != nil)
    }

    @Test(.enabled(if: runsSlowTests), arguments: StoreKind.allCases)
    func `has its empty logs deleted once they are summarised`(kind: StoreKind) async throws {
        try await pass(days: 5)
        let other = try await join("other", kind)
        try await pass(days: 3)
        #expect(try await other.reconcile(with: centre) != nil)
        #expect(other.reader.statistics.counts.logsForgotten == 4)
        // The centre still retains superseded records of those logs.
        #expect(centre.reader.statistics.counts.logsForgotten == 0)
    }

    @Test(.enabled(if: runsSlowTests))
    func `deletes summarised logs once their superseded records are trimmed`() async throws {
        try await pass(days: 8)
        let large = Write(.put, try RecordKey("large"), body: [UInt8](repeating: 1, count: 60_000))
        try await boot { till in
            for _ in 0..<300 {
                _ = try await till.writer.write(WriteRequest(scope: prices, writes: [large]))
            }
            till.writer.settle()
            #expect(till.reader.statistics.counts.logsForgotten == 4)
        }
    }

    /// The tombstone names only the second generation. The summary shows that it covers the first.
    @Test(.enabled(if: runsSlowTests), arguments: [false, true])
    func `keeps a value deleted when a long-absent server returns with it`(isRevoked: Bool)
        async throws
    {
        try await boot { try await $0.put(prices, "secret", "first") }
        let absent = try await join("absent")
        try await boot { try await $0.put(prices, "secret", "second") }
        try await centre.delete(prices, "secret")
        try await pass(days: 6)
        let node = identity.certificate.node
        if isRevoked {
            try await revoke(
                node, cuts: centre.writer.revocations.planCutoffs(of: node, before: nil).map(\.cut))
        }
        let late = try await join("late")
        #expect(try await late.reconcile(with: absent) != nil)
        for store in [late, absent] { #expect(try store.values(prices, "secret") == []) }
    }

    @Test func `regains a value in a summarised log when its overwriter is revoked`() async throws {
        try await boot { try await $0.put(prices, "soup", "honest") }
        let thief = try await join("thief")
        try await thief.put(prices, "soup", "stolen")
        #expect(try await thief.reconcile(with: centre) != nil)
        try await pass(days: 7)
        let late = try await join("late")
        #expect(try late.comparedLogs() == 5)
        try await revoke(thief.reader.author.node, cuts: [])
        #expect(try await late.reconcile(with: centre) != nil)
        #expect(try late.values(prices, "soup") == ["honest"])
    }

    @Test func `refetches the only record of a summarised log after corruption`() async throws {
        try await boot { try await $0.put(prices, "soup", "first day") }
        try await pass(days: 7)
        try mesh.rot(identity, "UPDATE record SET bytes = x'00' WHERE key = 'soup'")
        try await boot { try $0.scrubAll() }
        try await boot { till throws in #expect(try till.values(prices, "soup") == ["first day"]) }
    }

    @Test func `loses a summary that contradicts its first commits when it is revoked`()
        async throws
    {
        var lives: [Life] = []
        for price in ["1", "2"] {
            try await boot { till in
                try await till.put(prices, "tea", price)
                lives.append(till.reader.author.life)
            }
        }
        try await centre.delete(prices, "tea")
        let late = try await join("late")
        _ = try await late.take(sealer.run([seal(lives[1])]))
        let standing = try late.writer.revocations.planCutoffs(
            of: identity.certificate.node, before: nil)
        #expect(standing.map(\.cut.life) == [lives[1]])
    }

    @Test func `rewrites the loser of a fork although it no longer has that log`() async throws {
        var life = Life(0)
        try await boot { till in
            try await till.put(prices, "tea", "0")
            life = till.reader.author.life
        }
        let twin = PeerWriter(identity, life: life.value)
        let log = LogName(scope: prices, author: twin.author)
        let winner = try #require(try centre.reader.logs.end(of: log)).commit
        let tries = try (1...200).map {
            twin.commit(prices, [try twin.record("soup", "acknowledged", stamp: $0)])
        }
        let loser = try #require(tries.first { $0.header.id(in: mesh.root.meshID) > winner })
        try await pass(days: 8)
        #expect(try await centre.take(twin.fill([loser])).losingCommits.count == 1)
        try FileManager.default.removeItem(atPath: mesh.path(identity))
        try await boot { till in
            #expect(try till.reader.logs.end(of: log) == nil)
            for message in try centre.reader.streams.next(.losers(of: twin.author.node)).messages {
                _ = try await till.take(message)
            }
        }
        #expect(try centre.values(prices, "soup") == ["acknowledged"])
        #expect(try centre.values(prices, "tea") == ["8"])
    }

    @Test func `keeps no empty log when it is revoked from a point in time`() async throws {
        try await pass(days: 3)
        let (late, node) = (try await join("late"), identity.certificate.node)
        #expect(try late.writer.revocations.planCutoffs(of: node, before: nil).count == 2)
        #expect(try late.writer.revocations.planCutoffs(of: node, before: .max).count == 1)
    }

    @Test func `has a write deferred until the lineage that it depends on is known`() async throws {
        let lives = (1...3).map { PeerWriter(identity, life: $0) }
        try centre.reader.certificates.add(identity.certificate)
        _ = try await centre.take(lives[0].message(prices, [lives[0].record("tea", "old")]))
        // The second generation inherited the first, but the commit that says so does not arrive.
        _ = try await centre.take(lives[1].message(prices, [lives[1].record("tea")], first: 2))
        let last = try lives[2].record("tea", "new", seen: [lives[1].dot(2)])
        #expect(try await centre.take(lives[2].message(prices, [last])).waits != nil)
    }

    /// Once a node has a forked summary, contexts may name its dots without proof.
    @Test func `never signs a future dot of its own log that an attacker has named`() async throws {
        let liar = PeerWriter(mesh.identity("liar"))
        try await boot { till in
            try till.reader.certificates.add(liar.identity.certificate)
            for life in [Life(1), Life(2)] {
                let commit = seal(life)
                _ = try await till.take(
                    life == Life(1) ? sealer.run([commit]) : sealer.fill([commit]))
            }
            let lie = try liar.record(
                "tea", seen: [Dot(author: till.reader.author, sequence: 1000)])
            #expect(try await till.take(liar.message(prices, [lie])).stored == 1)
            try await till.put(prices, "tea", "1")
            try await till.put(prices, "soup", "2")
        }
        #expect(try centre.values(prices, "soup") == ["2"])
    }

    /// The lower hash wins, so the attacker searches for a second summary that beats the first.
    @Test func `cannot block other logs by signing two contradictory summaries`() async throws {
        let liar = PeerWriter(identity)
        func id(_ commit: Commit) -> Digest { commit.header.id(in: mesh.root.meshID) }
        let first = seal(liar.author.life)
        let second = try #require((1...).lazy.map { seal(Life($0)) }.first { id($0) < id(first) })
        try centre.reader.certificates.add(identity.certificate)
        let others = [try await join("a"), try await join("b")]
        _ = try await centre.take(liar.message(prices, [try liar.record("tea")]))
        try await centre.put(prices, "tea", "honest")
        _ = try await centre.take(sealer.run([first]))
        let late = try await join("late")
        // The first server syncs with a holder of the losing summary, the second with the winner's.
        for other in others {
            _ = try await other.take(sealer.run([second]))
            #expect(try await other.reconcile(with: late) != nil)
            #expect(try other.values(prices, "tea") == ["honest"])
        }
    }
}
