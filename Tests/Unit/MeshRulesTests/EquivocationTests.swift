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

/// A member with a valid key signs contradictory commits. That must harm only its own records, and
/// servers must converge whatever they receive first. Of overlapping commits, the lower hash wins.
///
/// A record cites the records that its writer has `seen`, each by author and sequence number (a
/// *dot*). A server accepts it only once signed headers prove that those dots exist. So an attacker
/// could try to block an honest log by making it cite a dot that other servers cannot verify.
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

    private func store(_ name: String) async throws -> Store {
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

    /// Searches for a commit whose hash is below or above that of another.
    private func commit(
        _ writer: PeerWriter, _ keys: [String], first: UInt64, below other: Commit? = nil,
        above lower: Commit? = nil, after previous: Commit? = nil
    ) throws -> Commit {
        var attempt = 0
        while true {
            let records = try keys.map { try writer.record($0, "\(first) \(attempt)") }
            let candidate = writer.commit(
                prices, records, first: first, previous: previous.map { id($0) })
            if other.map({ id(candidate) < id($0) }) ?? true,
                lower.map({ id($0) < id(candidate) }) ?? true
            {
                return candidate
            }
            attempt += 1
        }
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
        let (one, other) = (try await store("one"), try await store("other"))
        // The attacker's first log is held back by an unknown policy, and its second log cites it.
        var withUnknownPolicy = attacker
        withUnknownPolicy.policies["prices"] = .orders
        let outcome = try await one.receive(
            withUnknownPolicy.message(prices, [try attacker.record("x")]))
        #expect(outcome.waitsFor != nil)
        // A member has a separate log for each generation. The generation's number is arbitrary.
        let second = PeerWriter(attacker.identity, generation: 2 << 32)
        let dependent = try second.record("k", "his", seen: [attacker.dot(1)])
        #expect(try await one.receive(second.message(prices, [dependent])).stored == 1)
        try await one.put(prices, "k", "sold")
        try await one.put(prices, "later", "sold too")
        try await expectConvergence(one, other)
        #expect(try other.values(prices, "k") == ["sold"])
        #expect(try other.values(prices, "later") == ["sold too"])
    }

    @Test func `cannot block an honest log with a hundred unproven dots`() async throws {
        let (one, other) = (try await store("one"), try await store("other"))
        func unknownPolicyWriter(_ number: UInt64) -> PeerWriter {
            var writer = PeerWriter(attacker.identity, generation: number << 32)
            writer.policies["prices"] = .orders
            return writer
        }
        // The other server first receives headers of a hundred irrelevant generations.
        for number in 1000..<UInt64(1100) {
            let junk = unknownPolicyWriter(number)
            _ = try await other.receive(junk.message(prices, [try junk.record("x")]))
        }
        var dots: [Dot] = []
        for number in 1...UInt64(100) {
            let writer = unknownPolicyWriter(number)
            #expect(
                try await one.receive(writer.message(prices, [try writer.record("x")])).waitsFor
                    != nil)
            dots.append(writer.dot(1))
        }
        let last = PeerWriter(attacker.identity, generation: 2000 << 32)
        let dependent = try last.record("k", "his", seen: dots.sorted())
        #expect(try await one.receive(last.message(prices, [dependent])).stored == 1)
        try await one.put(prices, "k", "sold")
        try await expectConvergence(one, other)
        #expect(try other.values(prices, "k") == ["sold"])
    }

    @Test func `cannot evict a losing commit by sending many subsets of another`() async throws {
        let one = try await store("one")
        let winner = try commit(attacker, ["a"], first: 1)
        let losingCommit = try commit(attacker, (0..<9).map { "k/\($0)" }, first: 1, above: winner)
        let other = try commit(attacker, ["b"], first: 1, above: winner)
        // The first message extends the log. The second offers a rival for the same position.
        _ = try await one.receive(attacker.run([winner]))
        _ = try await one.receive(attacker.fill([other]))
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
        // Send every possible subset.
        for mask in 1..<1 << 9 {
            _ = try await one.receive(
                attacker.fill([
                    partialCommit(losingCommit, Set((0..<9).filter { mask & (1 << $0) != 0 }))
                ]))
        }
        _ = try await one.receive(attacker.fill([losingCommit]))
        #expect(try retainedOffsets(other) == [0])
        #expect(try retainedOffsets(losingCommit) == Array(0..<9))
    }

    /// The frontier is the last sequence number of a log, and a run is a message that extends it.
    @Test func `leaves no records beyond the frontier when a commit of a run loses`() async throws {
        let (one, other) = (try await store("one"), try await store("other"))
        let first = try commit(attacker, ["a", "b", "c"], first: 1)
        for store in [one, other] { _ = try await store.receive(attacker.run([first])) }
        let losingCommit = try commit(attacker, ["d", "e", "f"], first: 2, above: first)
        let after = attacker.commit(
            prices, [try attacker.record("g"), try attacker.record("h")], first: 5,
            previous: id(losingCommit))
        _ = try await one.receive(attacker.run([losingCommit, after], after: 3))
        try await expectConvergence(one, other)
        // The later commit is accepted once it arrives without the losing commit.
        _ = try await other.receive(attacker.run([after], after: 3))
        try await expectConvergence(one, other)
        #expect(try one.values(prices, "g") == ["v"])
    }

    @Test func `cannot invalidate a referenced dot by making its commit lose`() async throws {
        let (one, late) = (try await store("one"), try await store("late"))
        let first = try commit(attacker, ["a", "b"], first: 1)
        _ = try await one.receive(attacker.run([first]))
        let rival = try commit(attacker, ["c", "d"], first: 1, above: first)
        _ = try await one.receive(attacker.fill([rival]))
        let long = try commit(attacker, ["e", "f", "g"], first: 3, after: first)
        _ = try await one.receive(attacker.run([long]))
        let dependent = try honestPeer.record("r", "seen", seen: [attacker.dot(5)])
        #expect(try await one.receive(honestPeer.message(prices, [dependent])).stored == 1)
        // The frontier moves back, but the proof of sequence number 5 remains.
        let short = try commit(attacker, ["h"], first: 3, below: long, after: first)
        _ = try await one.receive(attacker.fill([short]))
        try await expectConvergence(late, one)
        #expect(try late.values(prices, "r") == ["seen"])
    }

    @Test func `cannot invalidate a referenced dot by shortening its log repeatedly`()
        async throws
    {
        let (one, late) = (try await store("one"), try await store("late"))
        let start = try commit(attacker, ["a", "b", "c"], first: 1)
        let long = try commit(attacker, ["f", "g", "h"], first: 6)
        let middle = try commit(attacker, ["d", "e"], first: 5, below: long)
        let low = try commit(attacker, ["i", "j"], first: 4, below: middle)
        _ = try await one.receive(attacker.run([start]))
        _ = try await one.receive(attacker.run([long], after: 3))
        let dependent = try honestPeer.record("r", "seen", seen: [attacker.dot(8)])
        #expect(try await one.receive(honestPeer.message(prices, [dependent])).stored == 1)
        _ = try await one.receive(attacker.fill([middle]))
        _ = try await one.receive(attacker.fill([low]))
        try await expectConvergence(late, one)
        #expect(try late.values(prices, "r") == ["seen"])
    }

    @Test func `leaves evidence of its earliest fork, even if a later one was found first`()
        async throws
    {
        let one = try await store("one")
        var commits: [Commit] = []
        for (index, key) in ["a", "b", "c", "d", "e"].enumerated() {
            commits.append(
                try commit(attacker, [key], first: UInt64(index) + 1, after: commits.last))
        }
        _ = try await one.receive(attacker.run(commits))
        for sequence in [5, 2] {
            let rival = try commit(
                attacker, ["r"], first: UInt64(sequence), above: commits[sequence - 1],
                after: commits[sequence - 2])
            #expect(try await one.receive(attacker.fill([rival])).isFork)
            let evidence = try one.reader.streams.next(.evidence(prices, attacker.author)).messages
                .flatMap(\.commits).map(\.header.first)
            #expect(evidence.min() == UInt64(sequence) && evidence.count >= 2)
        }
    }

    /// A log's first commit says how much of the member's earlier logs it has seen (inherits), and
    /// so supersedes. Here only one of two rival first commits makes "new" supersede "old".
    @Test func `cannot cause divergence with first commits that inherit differently`() async throws
    {
        let (one, other) = (try await store("one"), try await store("other"))
        let old = PeerWriter(attacker.identity, generation: 1 << 31)
        let before = old.commit(prices, [try old.record("k", "old")])
        let records = [try attacker.record("x")]
        let inheriting = attacker.commit(
            prices, records, inherits: [LineageEntry(generation: old.author.generation, through: 1)]
        )
        let plain = attacker.commit(prices, [try attacker.record("y")])
        // No server receives sequence number 2.
        let third = attacker.commit(prices, [try attacker.record("k", "new")], first: 3)
        for (store, beginning) in [(one, inheriting), (other, plain)] {
            _ = try await store.receive(old.run([before]))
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
        let values = try writers.enumerated().map { index, writer in
            let next = writers[(index + 1) % count]
            return writer.commit(
                prices, [try writer.record("k", "\(index)", seen: [next.dot(1)])])
        }
        var stores: [Store] = []
        for first in 0..<count {
            let store = try await store("s\(first)")
            // Later headers prove that the dots exist before their records arrive.
            for writer in writers {
                let later = writer.commit(prices, [try writer.record("x")], first: 9)
                #expect(try await store.receive(writer.fill([later])).hasGap)
            }
            for offset in 0..<count {
                let index = (first + offset) % count
                let outcome = try await store.receive(writers[index].run([values[index]]))
                #expect(outcome.hasAdvanced)
            }
            stores.append(store)
        }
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
        async let first = server.writer.ingest([slowMessage])
        async let receipts = server.writer.write(WriteRequest(scope: prices, writes: [write]))
        async let ingested = server.writer.ingest([clone.run([cloneCommit])])
        _ = try await (first, receipts, ingested)
        #expect(try server.values(prices, "sold") == ["7"])
        try await expectConvergence(server, centre)
        #expect(try centre.values(prices, "sold") == ["7"])
    }
}
