// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

private let prices = Scope("prices@site/s1")!
private let namespaces: [String: NamespacePolicy] = ["prices": .prices]

/// A log forks if its author signs two commits with the same sequence numbers, as a clone or an
/// attacker can. The lower hash must win everywhere, and the loser's records must not be lost.
///
/// `PeerWriter` signs commits as another server would. Its `run` builds a message that appends
/// commits to the receiver's copy of the log. Its `fill` builds one that delivers commits without
/// moving the log's end. `reconcile` syncs two stores, and returns nil if they fail to converge.
@Suite struct `A forked log` {
    private let mesh: TestMesh
    private let centre: Store

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre(namespaces)
    }

    private func store(_ name: String) async throws -> Store {
        let store = try mesh.store(mesh.identity(name))
        #expect(try await store.reconcile(with: centre) != nil)
        return store
    }

    /// Builds one branch: a chain of commits with the given numbers of records.
    private func branch(
        _ writer: PeerWriter, _ name: String, _ sizes: [Int]
    ) throws -> [Commit] {
        var commits: [Commit] = []
        var first: UInt64 = 1
        for size in sizes {
            let records = try (0..<size).map { offset in
                try writer.record("k/\((first + UInt64(offset)) % 4)", "\(name) \(first)")
            }
            let previous = commits.last?.header.id(in: mesh.root.meshID)
            commits.append(writer.commit(prices, records, first: first, previous: previous))
            first += UInt64(size)
        }
        return commits
    }

    @Test(.enabled(if: runsSlowTests), arguments: 0..<8)
    func `converges on servers that receive its branches in different orders`(trial: Int)
        async throws
    {
        let attacker = PeerWriter(mesh.identity("liar"), generation: UInt64(trial) + 1)
        let branches = [
            try branch(attacker, "one", [2, 3, 1, 4]),
            try branch(attacker, "other", [1, 4, 2, 3]),
            try branch(attacker, "third", [5, 5]),
        ]
        var generator = SeededGenerator(seed: UInt64(trial))
        let stores = [try await store("a"), try await store("b"), try await store("c")]
        for (index, store) in stores.enumerated() {
            try store.reader.certificates.add(attacker.identity.certificate)
            // Each server gets a different branch first, and then random commits in random order.
            #expect(try await store.receive(attacker.run(branches[index])).hasAdvanced)
            let others = branches.flatMap(\.self).filter { _ in generator.next() % 2 == 0 }
                .map { ($0, generator.next()) }.sorted { $0.1 < $1.1 }
            for (commit, _) in others { _ = try await store.receive(attacker.fill([commit])) }
        }
        for _ in 0..<4 {
            _ = try await stores[0].reconcile(with: stores[1])
            _ = try await stores[1].reconcile(with: stores[2])
        }
        #expect(try await stores[0].reconcile(with: stores[2]) != nil)
        #expect(try stores[0].root(of: prices) == stores[1].root(of: prices))
        #expect(try stores[0].root(of: prices) == stores[2].root(of: prices))
        #expect(try stores[0].root(of: prices) != centre.root(of: prices))
    }

    /// One branch has a long commit that overlaps the three short commits of the other branch. Only
    /// the second short commit has a lower hash, and so defeats the long one. Its only record is
    /// overwritten, so comparing digests of live records cannot reveal that commit.
    @Test func `converges when all records of the winning commit are superseded`() async throws {
        let attacker = PeerWriter(mesh.identity("liar"))
        var (long, short): (Commit, [Commit]) = try makeBranches(attacker, 0)
        var attempt = 0
        func id(_ commit: Commit) -> Digest { commit.header.id(in: mesh.root.meshID) }
        func onlySecondShortCommitWins() -> Bool {
            id(short[1]) < id(long) && id(long) < id(short[0]) && id(long) < id(short[2])
        }
        while !onlySecondShortCommitWins() {
            attempt += 1
            (long, short) = try makeBranches(attacker, attempt)
        }
        let stores = [try await store("a"), try await store("b")]
        for store in stores { try store.reader.certificates.add(attacker.identity.certificate) }
        #expect(try await stores[0].receive(attacker.run(short)).hasAdvanced)
        try await stores[0].put(prices, "k/4", "newer")
        #expect(try await stores[1].receive(attacker.run([long])).hasAdvanced)
        for index in 0..<5 { try await stores[1].put(prices, "l/\(index)", "newer") }
        // The first store has seen the fork before, but its response was lost.
        let longWithoutRecords = Commit(
            header: long.header, signature: long.signature,
            proof: CommitProof(noneOf: long.header), records: [])
        #expect(try await stores[0].receive(attacker.fill([longWithoutRecords])).isFork)
        #expect(try await stores[0].reconcile(with: stores[1]) != nil)
        for store in stores {
            #expect(Set(try store.values(prices, "k/1")) == ["short \(attempt)"])
        }
    }

    /// Every value contains `attempt`, so each attempt gives the commits different hashes.
    private func makeBranches(_ attacker: PeerWriter, _ attempt: Int) throws -> (Commit, [Commit]) {
        let long = attacker.commit(
            prices, try (0..<5).map { try attacker.record("l/\($0)", "long \(attempt)") })
        var short: [Commit] = []
        for keys in [["k/1", "k/2", "k/3"], ["k/4"], ["k/4"]] {
            let first = short.last.map { $0.header.last + 1 } ?? 1
            let records = try keys.map { try attacker.record($0, "short \(attempt)") }
            let previous = short.last?.header.id(in: mesh.root.meshID)
            short.append(attacker.commit(prices, records, first: first, previous: previous))
        }
        return (long, short)
    }

    @Test func `restores what the losing commit superseded, and reports it in the feed`()
        async throws
    {
        let origin = PeerWriter(mesh.identity("till"))
        let store = try await store("a")
        try store.reader.certificates.add(origin.identity.certificate)
        let old = try #require(try await store.put(prices, "tea", "old").dot)
        let losingCommit = origin.commit(
            prices, [try origin.record("tea", seen: [old]), try origin.record("new")])
        var (winner, attempt) = (losingCommit, 0)
        while winner.header.id(in: mesh.root.meshID) >= losingCommit.header.id(in: mesh.root.meshID)
        {
            attempt += 1
            winner = origin.commit(prices, [try origin.record("other", "\(attempt)")])
        }
        _ = try await store.receive(origin.run([losingCommit]))
        let position = store.reader.lastPosition
        _ = try await store.receive(origin.fill([winner]))
        #expect(try store.values(prices, "tea") == ["old"] && store.values(prices, "new") == [])
        let changedKeys = try store.reader.changes(after: position, limit: 10).changes.map(
            \.key.description)
        #expect(Set(changedKeys) == ["tea", "new", "other"])
    }

    /// A machine was cloned with its memory, and both copies wrote for a day before they synced.
    @Test(.enabled(if: runsSlowTests))
    func `retains every record of two long branches`() async throws {
        let origin = PeerWriter(mesh.identity("till"))
        let store = try await store("a")
        try store.reader.certificates.add(origin.identity.certificate)
        let count = 900
        var keys: Set<String> = []
        for name in ["one", "other"] {
            var (commits, previous): ([Commit], Digest?) = ([], nil)
            for index in 1...UInt64(count) {
                let record = try origin.record("\(name)/\(index)")
                keys.insert("\(name)/\(index)")
                commits.append(
                    origin.commit(prices, [record], first: index, previous: previous))
                previous = commits.last?.header.id(in: mesh.root.meshID)
            }
            for commit in commits { _ = try await store.receive(origin.fill([commit])) }
            for start in stride(from: 0, to: count, by: 300) {
                let part = Array(commits[start..<start + 300])
                _ = try await store.receive(origin.run(part, after: UInt64(start)))
            }
        }
        var storedKeys = Set(
            try store.reader.list(prices, prefix: [], after: nil, limit: 2 * count).map(
                \.key.description))
        #expect(storedKeys.count >= count)
        // The store keeps the losing commits aside for their author. Read those page by page.
        var request: StreamRequest? = .losers(of: origin.author.node)
        while let next = request {
            let chunk = try store.reader.streams.next(next)
            for record in chunk.messages.flatMap(\.commits).flatMap(\.records) {
                storedKeys.insert(try Record(decoding: record).key.description)
            }
            request = chunk.rest
        }
        #expect(storedKeys == keys)
    }

    /// The lower commit hash wins a fork, and each trial has different hashes.
    @Test(.enabled(if: runsSlowTests), arguments: 0..<6)
    func `has each live record of a losing commit rewritten by its author`(trial: Int) async throws
    {
        let identity = mesh.identity("till")
        var origin = try mesh.store(identity)
        #expect(try await origin.reconcile(with: centre) != nil)
        try await origin.put(prices, "stand", "1")
        #expect(try await origin.reconcile(with: centre) != nil)
        // Take a snapshot of the server's memory and disk.
        let memory = origin.resumedState
        origin.close()
        let path = mesh.path(identity)
        try FileManager.default.copyItem(atPath: path, toPath: path + ".kept")
        origin = try mesh.store(identity, resumedState: memory)
        let positionAtSnapshot = origin.reader.lastPosition
        // The centre supersedes one record of this commit, so that only two stay live.
        let batch = try ["x", "y", "z"].map { Write(.put, try RecordKey($0), body: [7]) }
        _ = try await origin.writer.write(WriteRequest(scope: prices, writes: batch))
        #expect(try await origin.reconcile(with: centre) != nil)
        try await centre.put(prices, "x", "replaced at the centre")
        let positionOnFirstBranch = origin.reader.lastPosition
        origin.close()
        // Restore the snapshot, so that the next writes reuse sequence numbers.
        for suffix in ["", "-wal", "-shm"] {
            try? FileManager.default.removeItem(atPath: path + suffix)
        }
        try FileManager.default.moveItem(atPath: path + ".kept", toPath: path)
        origin = try mesh.store(identity, resumedState: memory)
        try await origin.put(prices, "a", "second history")
        try await origin.put(prices, "b", "second history")
        for _ in 0..<3 { _ = try await origin.reconcile(with: centre) }
        #expect(try await origin.reconcile(with: centre) != nil)
        for store in [origin, centre] {
            #expect(try store.values(prices, "x") == ["replaced at the centre"])
            for key in ["y", "z"] { #expect(Set(try store.values(prices, key)) == ["\u{7}"]) }
            for key in ["a", "b"] {
                #expect(Set(try store.values(prices, key)) == ["second history"])
            }
        }
        // A feed consumer that read the first branch has to resync.
        #expect(positionAtSnapshot < positionOnFirstBranch)
        #expect(origin.reader.epoch != memory.epoch)
        #expect(try origin.reader.resume(positionOnFirstBranch, of: memory.epoch) == nil)
    }
}
