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
    fileprivate func comparedLogCount() throws -> Int {
        try reader.readDigests { try $0.logs(of: prices) }.count { !$0.author.generation.isSummary }
    }
}

/// Each reboot begins a writer generation with a new log, so old logs must be garbage-collected.
///
/// A log's first commit lists the earlier logs that its writes supersede. Such a chain of logs is a
/// *lineage*. These tests limit it to four, so boots 1 to 4 form one lineage, and boots 5 to 8 the
/// next. The boot that completes a lineage signs a *summary* of each earlier lineage: boot 8 lists
/// the logs of boots 1 to 4 and their lengths. Servers may then delete those logs if they are
/// empty.
///
/// `till` is the rebooted server. A `PeerWriter` builds raw messages: `run` extends a log, and
/// `fill` sends commits for sequence numbers that the receiver has already passed.
///
/// `reconcile` syncs two stores, and returns nil if they fail to converge. `knownCounts` gives the
/// number of records ever written to each scope. `CacheOnly.attempt` returns nil if a read needs
/// the disk.
@Suite(.serialized) struct `A server that is rebooted often` {
    private let mesh: TestMesh
    private let centre: Store
    private let identity: DataDirectory.Identity

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre(["prices": .prices])
        identity = mesh.identity("till")
    }

    /// Boots the server, and runs `work` between two synchronisations with the centre.
    private func boot(_ work: (Store) async throws -> Void) async throws {
        let path = mesh.path(identity)
        let trust = TrustDirectory(root: mesh.root, ownCertificate: identity.certificate)
        let till = try Store(
            records: SQLiteRecords(path: path, trust: trust),
            localState: SQLiteLocalState(path: path + "-notes"),
            identity: identity, lock: nil, wallMilliseconds: { 1_700_000_000_000 },
            lineageLengthMax: 4)
        defer { till.close() }
        #expect(try await till.reconcile(with: centre) != nil)
        try await work(till)
        #expect(try await till.reconcile(with: centre) != nil)
    }

    /// Boots the server once per day, and overwrites the key "tea" with the day's number.
    private func rebootDaily(days: Int) async throws {
        for day in 1...days { try await boot { try await $0.put(prices, "tea", "\(day)") } }
    }

    private func join(_ name: String, _ kind: StoreKind = .sqlite) async throws -> Store {
        let store = try kind.open(mesh, mesh.identity(name))
        #expect(try await store.reconcile(with: centre) != nil)
        return store
    }

    /// Revokes a node. Each cutoff keeps one log valid up to a sequence number, and logs without a
    /// cutoff are removed. `planCutoffs` computes the cutoffs that a server would propose.
    private func revoke(_ node: NodeID, cutoffs: [Revocation.Cutoff]) async throws {
        let revocation = Revocation(
            of: node, created: 1, reason: "", cutoffs: cutoffs, key: mesh.revoke,
            mesh: mesh.root.meshID)
        _ = try await withCheckedThrowingContinuation { continuation in
            centre.writer.revocations.add(revocation) { continuation.resume(with: $0) }
        }
    }

    private var summaryWriter: PeerWriter {
        PeerWriter(identity, generation: WriterGeneration(summary: 1).value)
    }

    /// A summary that lists only one generation. All use the same log and sequence number, so any
    /// two of them are a fork, in which the commit with the lower hash wins.
    private func summary(_ generation: WriterGeneration) -> Commit {
        let header = CommitHeader(
            scope: prices, author: summaryWriter.author, first: 1, count: 1, previous: .zero,
            root: .zero, policy: summaryWriter.policy(of: "prices"),
            inherits: [LineageEntry(generation: generation, through: 1)])
        let signature = identity.nodeKey.sign(
            header.encoded, for: .commit, in: mesh.root.meshID)
        return Commit(
            header: header, signature: signature, proof: CommitProof(noneOf: header),
            records: [])
    }

    @Test func `has the same record counts in the cache as on disk`() async throws {
        func check(_ store: Store) throws {
            store.writer.waitUntilIdle()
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
        try await revoke(identity.certificate.node, cutoffs: [])
        try check(centre)
    }

    @Test func `keeps its record counts cached after an ordinary commit`() async throws {
        try await boot { till in
            till.writer.waitUntilIdle()
            centre.writer.waitUntilIdle()
            _ = try (till.reader.knownCounts(), centre.reader.knownCounts())
            try await till.put(prices, "tea", "1")
            _ = try await centre.writer.ingest(till.allCommits(of: prices))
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
        try await rebootDaily(days: 15)
        let newcomer = try await join("late", kind)
        // Of the 16 logs, the last four are not summarised, and the first still holds "soup".
        #expect(try [centre, newcomer].map { try $0.comparedLogCount() } == [5, 5])
        #expect(try newcomer.values(prices, "tea") == ["15"])
        #expect(try newcomer.values(prices, "soup") == ["first day"])
        // Neither server appears to lag, and a feed consumer can fail over between them.
        #expect(try [centre, newcomer].map { try $0.reader.knownCounts()[prices] } == [16, 16])
        let bookmark = try centre.reader.bookmarks.make(
            at: centre.reader.lastPosition, of: "app", since: 0
        ) {
            $0 == prices
        }
        #expect(
            try newcomer.reader.bookmarks.resume(#require(bookmark), of: centre.reader.epoch) {
                $0 == prices
            } != nil)
    }

    @Test(.enabled(if: runsSlowTests), arguments: StoreKind.allCases)
    func `has its empty logs deleted once they are summarised`(kind: StoreKind) async throws {
        try await rebootDaily(days: 5)
        let other = try await join("other", kind)
        try await rebootDaily(days: 3)
        #expect(try await other.reconcile(with: centre) != nil)
        #expect(other.reader.statistics.counts.logsRemoved == 4)
        // The centre still retains superseded records of those logs.
        #expect(centre.reader.statistics.counts.logsRemoved == 0)
    }

    @Test(.enabled(if: runsSlowTests))
    func `deletes summarised logs once their superseded records are trimmed`() async throws {
        try await rebootDaily(days: 8)
        let large = Write(.put, try RecordKey("large"), body: [UInt8](repeating: 1, count: 60_000))
        try await boot { till in
            // Overwriting 18 MB evicts the oldest superseded records, and empties logs 1 to 4.
            for _ in 0..<300 {
                _ = try await till.writer.write(WriteRequest(scope: prices, writes: [large]))
            }
            till.writer.waitUntilIdle()
            #expect(till.reader.statistics.counts.logsRemoved == 4)
        }
    }

    /// The tombstone refers only to log 2, and the absent server has the value in log 1. The
    /// summary states that log 2 follows log 1, so the tombstone deletes that value too.
    @Test(.enabled(if: runsSlowTests), arguments: [false, true])
    func `keeps a value deleted when a long-absent server returns with it`(isRevoked: Bool)
        async throws
    {
        try await boot { try await $0.put(prices, "secret", "first") }
        let absent = try await join("absent")
        try await boot { try await $0.put(prices, "secret", "second") }
        try await centre.delete(prices, "secret")
        try await rebootDaily(days: 6)
        let node = identity.certificate.node
        if isRevoked {
            try await revoke(
                node,
                cutoffs: centre.writer.revocations.planCutoffs(of: node, before: nil).map(\.cutoff))
        }
        let newcomer = try await join("late")
        #expect(try await newcomer.reconcile(with: absent) != nil)
        for store in [newcomer, absent] { #expect(try store.values(prices, "secret") == []) }
    }

    @Test func `regains a value in a summarised log when its overwriter is revoked`() async throws {
        try await boot { try await $0.put(prices, "soup", "honest") }
        let thief = try await join("thief")
        try await thief.put(prices, "soup", "stolen")
        #expect(try await thief.reconcile(with: centre) != nil)
        try await rebootDaily(days: 7)
        let newcomer = try await join("late")
        // These are the logs of boots 5 to 8, and the thief's log.
        #expect(try newcomer.comparedLogCount() == 5)
        try await revoke(thief.reader.author.node, cutoffs: [])
        #expect(try await newcomer.reconcile(with: centre) != nil)
        #expect(try newcomer.values(prices, "soup") == ["honest"])
    }

    @Test func `refetches the only record of a summarised log after corruption`() async throws {
        try await boot { try await $0.put(prices, "soup", "first day") }
        try await rebootDaily(days: 7)
        try mesh.corrupt(identity, "UPDATE record SET bytes = x'00' WHERE key = 'soup'")
        try await boot { try $0.scrubAll() }
        try await boot { till throws in #expect(try till.values(prices, "soup") == ["first day"]) }
    }

    @Test func `loses a false summary when it is revoked`()
        async throws
    {
        var generations: [WriterGeneration] = []
        for price in ["1", "2"] {
            try await boot { till in
                try await till.put(prices, "tea", price)
                generations.append(till.reader.author.generation)
            }
        }
        try await centre.delete(prices, "tea")
        let newcomer = try await join("late")
        // This summary is false: it says that no log precedes log 2, although log 1 does.
        _ = try await newcomer.receive(summaryWriter.run([summary(generations[1])]))
        let cutoffs = try newcomer.writer.revocations.planCutoffs(
            of: identity.certificate.node, before: nil)
        // The second log gets a cutoff, and so stays valid. The false summary gets none.
        #expect(cutoffs.map(\.cutoff.generation) == [generations[1]])
    }

    /// A clone writes "soup" at the sequence number of the server's first write, and loses the
    /// fork. The server then loses its database and does not refetch that log, which is summarised
    /// by now. When it receives the losing commit, it must still write "soup" again in a new log.
    @Test func `rewrites a commit that lost a fork in a log that it no longer has`() async throws {
        var generation = WriterGeneration(0)
        try await boot { till in
            try await till.put(prices, "tea", "0")
            generation = till.reader.author.generation
        }
        let clone = PeerWriter(identity, generation: generation.value)
        let log = LogName(scope: prices, author: clone.author)
        let winner = try #require(try centre.reader.logs.end(of: log)).commit
        // Vary the timestamp to find a commit with a higher hash than the server's.
        func candidate(_ stamp: UInt64) throws -> Commit {
            clone.commit(prices, [try clone.record("soup", "acknowledged", stamp: stamp)])
        }
        var stamp: UInt64 = 1
        while try candidate(stamp).header.id(in: mesh.root.meshID) <= winner { stamp += 1 }
        let losingCommit = try candidate(stamp)
        try await rebootDaily(days: 8)
        #expect(try await centre.receive(clone.fill([losingCommit])).losingCommits.count == 1)
        try FileManager.default.removeItem(atPath: mesh.path(identity))
        try await boot { till in
            #expect(try till.reader.logs.end(of: log) == nil)
            for message in try centre.reader.streams.next(.losers(of: clone.author.node)).messages {
                _ = try await till.receive(message)
            }
        }
        #expect(try centre.values(prices, "soup") == ["acknowledged"])
        #expect(try centre.values(prices, "tea") == ["8"])
    }

    @Test func `keeps its empty logs when revoked, unless a time limit is set`() async throws {
        try await rebootDaily(days: 3)
        let (newcomer, node) = (try await join("late"), identity.certificate.node)
        // The newcomer has only the live record, in log 3. Log 2 is empty, but is kept because it
        // states that it follows log 1. Log 1 is empty and lists nothing.
        #expect(try newcomer.writer.revocations.planCutoffs(of: node, before: nil).count == 2)
        // An empty log has no timestamp to compare with a time limit, so only log 3 is kept.
        #expect(try newcomer.writer.revocations.planCutoffs(of: node, before: .max).count == 1)
    }

    @Test func `has a write deferred until the lineage that it depends on is known`() async throws {
        let logWriters = (1...3).map { PeerWriter(identity, generation: $0) }
        try centre.reader.certificates.add(identity.certificate)
        _ = try await centre.receive(
            logWriters[0].message(prices, [logWriters[0].record("tea", "old")]))
        // Log 2 follows log 1, but its first commit, which says so, does not arrive. A write in log
        // 3 that has seen log 2 must therefore wait.
        _ = try await centre.receive(
            logWriters[1].message(prices, [logWriters[1].record("tea")], first: 2))
        let last = try logWriters[2].record("tea", "new", seen: [logWriters[1].dot(2)])
        #expect(try await centre.receive(logWriters[2].message(prices, [last])).waitsFor != nil)
    }

    /// Once a node has signed conflicting summaries, servers stop checking that references to its
    /// records exist. An attacker can then claim to have seen its record 1000, which is not written
    /// yet. If the node copied that claim into its next write, peers would reject its log.
    @Test func `still replicates after an attacker claims to have seen its future write`()
        async throws
    {
        let attacker = PeerWriter(mesh.identity("liar"))
        try await boot { till in
            try till.reader.certificates.add(attacker.identity.certificate)
            for generation in [WriterGeneration(1), WriterGeneration(2)] {
                let commit = summary(generation)
                _ = try await till.receive(
                    generation == WriterGeneration(1)
                        ? summaryWriter.run([commit]) : summaryWriter.fill([commit]))
            }
            let forged = try attacker.record(
                "tea", seen: [Dot(author: till.reader.author, sequence: 1000)])
            #expect(try await till.receive(attacker.message(prices, [forged])).stored == 1)
            try await till.put(prices, "tea", "1")
            try await till.put(prices, "soup", "2")
        }
        // The centre has accepted the log beyond the write to "tea".
        #expect(try centre.values(prices, "soup") == ["2"])
    }

    /// The lower hash wins, so the attacker searches for a second summary that beats the first.
    @Test func `cannot block other logs by signing two contradictory summaries`() async throws {
        let attacker = PeerWriter(identity)
        func id(_ commit: Commit) -> Digest { commit.header.id(in: mesh.root.meshID) }
        let first = summary(attacker.author.generation)
        let second = try #require(
            (1...).lazy.map { summary(WriterGeneration($0)) }.first { id($0) < id(first) })
        try centre.reader.certificates.add(identity.certificate)
        let others = [try await join("a"), try await join("b")]
        _ = try await centre.receive(attacker.message(prices, [try attacker.record("tea")]))
        try await centre.put(prices, "tea", "honest")
        _ = try await centre.receive(summaryWriter.run([first]))
        let newcomer = try await join("late")
        // `newcomer` holds the losing summary during the first sync, in which it receives the
        // winning summary. The second sync thus tests two servers that both hold the winner.
        for other in others {
            _ = try await other.receive(summaryWriter.run([second]))
            #expect(try await other.reconcile(with: newcomer) != nil)
            #expect(try other.values(prices, "tea") == ["honest"])
        }
    }
}
