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
private let namespaces: [String: NamespacePolicy] = ["prices": .prices]

/// A member with a valid key (the attacker) signs contradictory commits. Only the attacker's own
/// records may suffer, and servers must converge whichever commit they receive first. Two commits
/// that share a sequence number form a *fork*, and the commit with the lower hash wins.
///
/// A record cites the records that its writer has `seen`, each by author and sequence number (a
/// *dot*). A server accepts a record only once signed headers prove that the cited dots exist. An
/// honest overwrite takes over the citations of the old value. So the attacker could try to block
/// an honest log by making it cite a dot that other servers cannot prove.
///
/// A server knows each log up to a sequence number, the *frontier*. A `run` is a message that
/// advances the frontier, and a `fill` supplies commits without advancing it. A member has a
/// separate log for each writer generation; the generation numbers here are arbitrary.
///
/// `reconcile` syncs two stores, and returns nil if they fail to converge.
@Suite struct `An equivocating member` {
    private let mesh: TestMesh
    private let centre: Store
    private let attacker: PeerWriter
    private let honestPeer: PeerWriter

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre(namespaces)
        attacker = PeerWriter(mesh.identity("liar"))
        honestPeer = PeerWriter(mesh.identity("reader"))
    }

    /// Opens a site server's store, and fetches the namespace policies from the central server.
    private func syncedStore(_ name: String) async throws -> Store {
        let store = try mesh.store(mesh.identity(name))
        #expect(try await store.reconcile(with: centre) != nil)
        for peer in [attacker, honestPeer] {
            try store.reader.certificates.add(peer.identity.certificate)
        }
        return store
    }

    private func id(_ commit: Commit) -> Digest { commit.header.id(in: mesh.root.meshID) }

    private func headerOnly(_ commit: Commit) -> Commit {
        Commit(
            header: commit.header, signature: commit.signature,
            proof: CommitProof(noneOf: commit.header), records: [])
    }

    /// Signs a commit with one record for each key, numbered from the sequence number `first`.
    /// Varies the values until the commit's hash would win or lose a fork as requested.
    private func attackerCommit(
        _ keys: [String], first: UInt64, beating loser: Commit? = nil,
        losingTo winner: Commit? = nil, after previous: Commit? = nil
    ) throws -> Commit {
        var attempt = 0
        while true {
            let records = try keys.map { try attacker.record($0, "\(first) \(attempt)") }
            let candidate = attacker.commit(
                prices, records, first: first, previous: previous.map { id($0) })
            attempt += 1
            if let loser, id(candidate) >= id(loser) { continue }
            if let winner, id(candidate) <= id(winner) { continue }
            return candidate
        }
    }

    /// The attacker, writing prices under the policy of orders. No server knows that policy for
    /// prices, so a server keeps only the signed headers, and the records wait for the policy.
    private func unknownPolicyWriter(generation: UInt64) -> PeerWriter {
        var writer = PeerWriter(attacker.identity, generation: generation)
        writer.policies["prices"] = .orders
        return writer
    }

    /// A commit as a relay may send it, with some of its records replaced by their hashes.
    private func partialCommit(_ commit: Commit, _ keptOffsets: Set<Int>) -> Commit {
        let dropped = Set(commit.records.indices).subtracting(keptOffsets)
        let ids = commit.records.map { Record.id(of: $0, in: mesh.root.meshID) }
        return Commit(
            header: commit.header, signature: commit.signature,
            proof: commit.proof.dropping(
                Dictionary(uniqueKeysWithValues: dropped.map { ($0, ids[$0]) })),
            records: keptOffsets.sorted().map { commit.records[$0] })
    }

    private func expectConvergence(_ one: Store, _ other: Store) async throws {
        #expect(try await one.reconcile(with: other) != nil)
        #expect(try one.root(of: prices) == other.root(of: prices))
    }

    @Test func `cannot block an honest log with a dot that only one server can prove`() async throws
    {
        let (one, other) = (try await syncedStore("one"), try await syncedStore("other"))
        // The attacker's first log is held back by an unknown policy, and its second log cites it.
        let withUnknownPolicy = unknownPolicyWriter(generation: attacker.author.generation.value)
        let outcome = try await one.receive(
            withUnknownPolicy.message(prices, [try attacker.record("x")]))
        #expect(outcome.waitsFor != nil)
        let second = PeerWriter(attacker.identity, generation: 2 << 32)
        let citingRecord = try second.record("k", "his", seen: [attacker.dot(1)])
        #expect(try await one.receive(second.message(prices, [citingRecord])).stored == 1)
        // The honest overwrite cites the first log too, whose header only `one` has received.
        try await one.put(prices, "k", "sold")
        try await one.put(prices, "later", "sold too")
        try await expectConvergence(one, other)
        #expect(try other.values(prices, "k") == ["sold"])
        #expect(try other.values(prices, "later") == ["sold too"])
    }

    @Test func `cannot block an honest log with a hundred unproven dots`() async throws {
        let (one, other) = (try await syncedStore("one"), try await syncedStore("other"))
        // The other server first receives headers of a hundred irrelevant generations.
        for number in 1000..<UInt64(1100) {
            let junk = unknownPolicyWriter(generation: number << 32)
            _ = try await other.receive(junk.message(prices, [try junk.record("x")]))
        }
        // Only `one` receives the headers of the hundred generations that the attacker then cites.
        var dots: [Dot] = []
        for number in 1...UInt64(100) {
            let writer = unknownPolicyWriter(generation: number << 32)
            #expect(
                try await one.receive(writer.message(prices, [try writer.record("x")])).waitsFor
                    != nil)
            dots.append(writer.dot(1))
        }
        let last = PeerWriter(attacker.identity, generation: 2000 << 32)
        let citingRecord = try last.record("k", "his", seen: dots.sorted())
        #expect(try await one.receive(last.message(prices, [citingRecord])).stored == 1)
        try await one.put(prices, "k", "sold")
        try await expectConvergence(one, other)
        #expect(try other.values(prices, "k") == ["sold"])
    }

    /// A store retains a limited number of losing commits. Subsets of one commit must count as one,
    /// or they would evict `earlierLoser`.
    @Test func `cannot evict a losing commit by sending many subsets of another`() async throws {
        let one = try await syncedStore("one")
        let winner = try attackerCommit(["a"], first: 1)
        let losingCommit = try attackerCommit((0..<9).map { "k/\($0)" }, first: 1, losingTo: winner)
        let earlierLoser = try attackerCommit(["b"], first: 1, losingTo: winner)
        // The first message extends the log. The second offers a rival for the same position.
        _ = try await one.receive(attacker.run([winner]))
        _ = try await one.receive(attacker.fill([earlierLoser]))
        /// The offsets, within a losing commit, of the records that the store retains.
        func retainedOffsets(_ commit: Commit) throws -> [Int] {
            try one.reader.streams.next(.losers(of: attacker.identity.certificate.node)).messages
                .flatMap(
                    \.commits
                )
                .first { $0.header == commit.header }?.proof.presentOffsets ?? []
        }
        // The store retains the union of the records that different relays send.
        _ = try await one.receive(attacker.fill([partialCommit(losingCommit, [4])]))
        _ = try await one.receive(attacker.fill([partialCommit(losingCommit, [1, 2])]))
        _ = try await one.receive(attacker.fill([partialCommit(losingCommit, [8])]))
        #expect(try retainedOffsets(losingCommit) == [1, 2, 4, 8])
        // Send every non-empty subset of the nine records. Each bit of `mask` selects one record.
        for mask in 1..<1 << 9 {
            _ = try await one.receive(
                attacker.fill([
                    partialCommit(losingCommit, Set((0..<9).filter { mask & (1 << $0) != 0 }))
                ]))
        }
        _ = try await one.receive(attacker.fill([losingCommit]))
        #expect(try retainedOffsets(earlierLoser) == [0])
        #expect(try retainedOffsets(losingCommit) == Array(0..<9))
    }

    /// `first` covers the sequence numbers 1 to 3, `losingCommit` 2 to 4, and `successor` 5 and 6.
    @Test func `leaves no records beyond the frontier when a commit of a run loses`() async throws {
        let (one, other) = (try await syncedStore("one"), try await syncedStore("other"))
        let first = try attackerCommit(["a", "b", "c"], first: 1)
        for store in [one, other] { _ = try await store.receive(attacker.run([first])) }
        let losingCommit = try attackerCommit(["d", "e", "f"], first: 2, losingTo: first)
        let successor = attacker.commit(
            prices, [try attacker.record("g"), try attacker.record("h")], first: 5,
            previous: id(losingCommit))
        _ = try await one.receive(attacker.run([losingCommit, successor], after: 3))
        try await expectConvergence(one, other)
        // The later commit is accepted once it arrives without the losing commit.
        _ = try await other.receive(attacker.run([successor], after: 3))
        try await expectConvergence(one, other)
        // "v" is the default value of a test record.
        #expect(try one.values(prices, "g") == ["v"])
    }

    /// The log has already forked at sequence number 1. An honest record cites the end of `long` (3
    /// to 5), which then loses to `short` (3 only). A new server must still accept that record.
    @Test func `cannot invalidate a cited dot by making its commit lose`() async throws {
        let (one, newcomer) = (try await syncedStore("one"), try await syncedStore("late"))
        let first = try attackerCommit(["a", "b"], first: 1)
        _ = try await one.receive(attacker.run([first]))
        let rival = try attackerCommit(["c", "d"], first: 1, losingTo: first)
        _ = try await one.receive(attacker.fill([rival]))
        let long = try attackerCommit(["e", "f", "g"], first: 3, after: first)
        _ = try await one.receive(attacker.run([long]))
        let citingRecord = try honestPeer.record("r", "seen", seen: [attacker.dot(5)])
        #expect(try await one.receive(honestPeer.message(prices, [citingRecord])).stored == 1)
        // The frontier moves back, but the proof of sequence number 5 remains.
        let short = try attackerCommit(["h"], first: 3, beating: long, after: first)
        _ = try await one.receive(attacker.fill([short]))
        try await expectConvergence(newcomer, one)
        #expect(try newcomer.values(prices, "r") == ["seen"])
    }

    /// An honest record cites the end of `long` (sequence numbers 6 to 8). Then `long` loses to
    /// `middle` (5 and 6), which loses to `lowest` (4 and 5). A new server must still accept the
    /// honest record.
    @Test func `cannot invalidate a cited dot by shortening its log repeatedly`()
        async throws
    {
        let (one, newcomer) = (try await syncedStore("one"), try await syncedStore("late"))
        let start = try attackerCommit(["a", "b", "c"], first: 1)
        let long = try attackerCommit(["f", "g", "h"], first: 6)
        let middle = try attackerCommit(["d", "e"], first: 5, beating: long)
        let lowest = try attackerCommit(["i", "j"], first: 4, beating: middle)
        _ = try await one.receive(attacker.run([start]))
        _ = try await one.receive(attacker.run([long], after: 3))
        let citingRecord = try honestPeer.record("r", "seen", seen: [attacker.dot(8)])
        #expect(try await one.receive(honestPeer.message(prices, [citingRecord])).stored == 1)
        _ = try await one.receive(attacker.fill([middle]))
        _ = try await one.receive(attacker.fill([lowest]))
        try await expectConvergence(newcomer, one)
        #expect(try newcomer.values(prices, "r") == ["seen"])
    }

    @Test func `leaves evidence of its earliest fork, even if a later one was found first`()
        async throws
    {
        let one = try await syncedStore("one")
        var commits: [Commit] = []
        for (index, key) in ["a", "b", "c", "d", "e"].enumerated() {
            commits.append(
                try attackerCommit([key], first: UInt64(index) + 1, after: commits.last))
        }
        _ = try await one.receive(attacker.run(commits))
        // Fork the log at 5 and then at 2. The evidence of a fork includes both rival commits.
        for sequence in [5, 2] {
            let rival = try attackerCommit(
                ["r"], first: UInt64(sequence), losingTo: commits[sequence - 1],
                after: commits[sequence - 2])
            #expect(try await one.receive(attacker.fill([rival])).isFork)
            let evidence = try one.reader.streams.next(.evidence(prices, attacker.author)).messages
                .flatMap(\.commits).map(\.header.first)
            #expect(evidence.min() == UInt64(sequence) && evidence.count >= 2)
        }
    }

    /// A log's first commit states which records of the member's earlier logs the log *inherits*.
    /// Writes to the log supersede inherited values. Of the two rival first commits here, only one
    /// inherits "old", so the servers at first disagree on whether "new" supersedes "old".
    @Test func `cannot cause divergence with first commits that inherit differently`() async throws
    {
        let (one, other) = (try await syncedStore("one"), try await syncedStore("other"))
        let old = PeerWriter(attacker.identity, generation: 1 << 31)
        let oldCommit = old.commit(prices, [try old.record("k", "old")])
        let records = [try attacker.record("x")]
        let inheriting = attacker.commit(
            prices, records, inherits: [LineageEntry(generation: old.author.generation, through: 1)]
        )
        let plain = attacker.commit(prices, [try attacker.record("y")])
        // No server receives sequence number 2.
        let third = attacker.commit(prices, [try attacker.record("k", "new")], first: 3)
        for (store, beginning) in [(one, inheriting), (other, plain)] {
            _ = try await store.receive(old.run([oldCommit]))
            _ = try await store.receive(attacker.run([headerOnly(beginning), third]))
        }
        #expect(try one.values(prices, "k") != other.values(prices, "k"))
        try await expectConvergence(one, other)
        #expect(try one.values(prices, "k") == other.values(prices, "k"))
    }

    /// A dot contains no hash, so a record can claim to have seen one that is signed only later.
    @Test(.enabled(if: runsSlowTests), arguments: [2, 3, 5])
    func `cannot cause divergence with values that supersede each other in a cycle`(count: Int)
        async throws
    {
        let writers = (0..<count).map {
            PeerWriter(attacker.identity, generation: UInt64($0 + 1) << 32)
        }
        let cycleCommits = try writers.enumerated().map { index, writer in
            let next = writers[(index + 1) % count]
            return writer.commit(
                prices, [try writer.record("k", "\(index)", seen: [next.dot(1)])])
        }
        // Each store receives the commits of the cycle from a different starting point.
        var stores: [Store] = []
        for first in 0..<count {
            let store = try await syncedStore("s\(first)")
            // Later headers prove that the dots exist before their records arrive.
            for writer in writers {
                let later = writer.commit(prices, [try writer.record("x")], first: 9)
                #expect(try await store.receive(writer.fill([later])).hasGap)
            }
            for offset in 0..<count {
                let index = (first + offset) % count
                let outcome = try await store.receive(writers[index].run([cycleCommits[index]]))
                #expect(outcome.hasAdvanced)
            }
            // A feed consumer that fails over to this store must be sent the key again.
            let list = try store.reader.read { try $0.metadata(RestoredRecords.name(of: prices)) }
            #expect(RestoredRecords(decoding: list).entries.isEmpty == (count == 2))
            stores.append(store)
        }
        // Sync neighbours in a ring. Three laps leave ample time for every store to hear from all.
        for _ in 0..<3 {
            for (one, other) in zip(stores, stores.dropFirst() + stores.prefix(1)) {
                try await expectConvergence(one, other)
            }
        }
        for store in stores {
            #expect(try store.root(of: prices) == stores[0].root(of: prices))
            #expect(try store.values(prices, "k") == stores[0].values(prices, "k"))
        }
        // An honest write supersedes all of them.
        try await stores[0].put(prices, "k", "sold")
        for store in stores.dropFirst() {
            try await expectConvergence(store, stores[0])
            #expect(try store.values(prices, "k") == ["sold"])
        }
    }

    /// The lower commit hash wins a fork, and each repetition has different hashes.
    @Test(.enabled(if: runsSlowTests), arguments: 0..<6)
    func `cannot destroy a write by forking the log in the same transaction`(repetition: Int)
        async throws
    {
        let identity = mesh.identity("till")
        let server = try mesh.store(identity)
        #expect(try await server.reconcile(with: centre) != nil)
        try await server.put(prices, "a", "1")
        try await server.put(prices, "b", "2")
        // A clone of the machine has continued the same log.
        let clone = PeerWriter(identity, generation: server.resumedState.generation.value)
        let cloneCommit = clone.commit(
            prices, try ["x", "y", "z"].map { try clone.record($0, "copy \(repetition)") }, first: 3
        )
        // Byte 55 is the text "7".
        let write = Write(.put, try RecordKey("sold"), contentType: "text/plain", body: [55])
        // A large message for an unrelated log keeps the writer busy.
        let others = try (0..<400).map { try clone.record("o/\($0)", "other life") }
        let slowMessage = PeerWriter(identity, generation: 77).message(prices, others)
        // While the first job runs, the other two queue up and then share a transaction.
        async let slowOutcomes = server.writer.ingest([slowMessage])
        async let receipts = server.writer.write(WriteRequest(scope: prices, writes: [write]))
        async let ingested = server.writer.ingest([clone.run([cloneCommit])])
        _ = try await (slowOutcomes, receipts, ingested)
        #expect(try server.values(prices, "sold") == ["7"])
        try await expectConvergence(server, centre)
        #expect(try centre.values(prices, "sold") == ["7"])
    }
}
