// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshStore
import MeshTesting
import Testing

@testable import MeshRules

private let scope: Scope = RulesBench.registers

/// A *run* is a message that extends a log, and a *fill* supplies commits behind its frontier.
@Suite struct `The commit ingester` {
    @Test func `advances the frontier once for a run that arrives twice`() throws {
        var bench = try RulesBench()
        let run: CommitsMessage = bench.neighbour.message(scope, [try bench.neighbour.record("a")])
        #expect(try bench.ingest(run).frontier == 1)
        #expect(try bench.ingest(run).isDuplicate)
        #expect(bench.work.counts.ingested == 1)
    }

    @Test func `stores nothing of a run beyond a gap`() throws {
        var bench = try RulesBench()
        let run = bench.neighbour.message(scope, [try bench.neighbour.record("a")], first: 3)
        #expect(try bench.ingest(run).hasGap)
        #expect(bench.work.takeChanges().isEmpty)
    }

    @Test func `changes nothing for a commit with a wrong signature`() throws {
        var bench = try RulesBench()
        let run: CommitsMessage = bench.neighbour.message(
            scope, [try bench.neighbour.record("a")], key: bench.copy.identity.nodeKey)
        #expect(try bench.ingest(run).refusal == .badSignature)
        #expect(bench.work.takeChanges().isEmpty)
    }

    @Test func `keeps only the header of a commit whose context is unknown`() throws {
        var bench = try RulesBench()
        let record: Record = try bench.neighbour.record("a", seen: [bench.copy.dot(9)])
        let outcome: IngestOutcome = try bench.ingest(bench.neighbour.message(scope, [record]))
        #expect(
            outcome.waits == .place(LogName(scope: scope, author: bench.copy.author), sequence: 9))
        #expect(outcome.provenTo == 1)
        #expect(try bench.values("a").isEmpty)
    }

    @Test func `keeps concurrent versions as siblings`() throws {
        var bench = try RulesBench()
        try bench.append("a", "own")
        try bench.ingest(bench.neighbour.message(scope, [try bench.neighbour.record("a", "other")]))
        #expect(try bench.values("a") == ["other", "own"])
    }

    @Test func `responds to a fill of a superseded record with its successor`() throws {
        var bench = try RulesBench()
        let peer: PeerWriter = bench.neighbour
        let commit: Commit = peer.commit(scope, [try peer.record("a", "old")])
        try bench.ingest(peer.run([commit]))
        try bench.write(WriteRequest(scope: scope, writes: [try RulesBench.put("a", "new")]))
        let successor: StreamRequest = .dots(scope, bench.copy.author, SyncPart.entries([1]))
        #expect(try bench.ingest(peer.fill([commit])).evidence == [successor])
    }

    @Test func `ends a generation of which a peer holds more than its author`() throws {
        var bench = try RulesBench()
        try bench.ingest(bench.copy.message(scope, [try bench.copy.record("a")]))
        #expect(bench.writer.author.current.life == RulesBench.spareLife)
    }

    @Test(arguments: [true, false])
    func `rewrites its own record if a clone's successor does not chain to it`(isChained: Bool)
        throws
    {
        var bench = try RulesBench()
        try bench.append("a", "own")
        let last: Digest = try #require(bench.sign().last).header.id(in: bench.context.mesh)
        try bench.ingest(
            bench.copy.message(
                scope, [try bench.copy.record("a", "copy")], first: 2,
                previous: isChained ? last : nil))
        let rescued: [Dot] = bench.followUps.takeRewrites().map(\.origin)
        #expect(rescued == (isChained ? [] : [bench.copy.dot(1)]))
    }
}

@Suite struct `The fork resolver` {
    @Test(arguments: [[0, 1], [1, 0]])
    func `keeps the lower hash and holds the loser for its author`(order: [Int]) throws {
        var bench = try RulesBench()
        let branches = try bench.fork(by: bench.neighbour)
        try bench.ingest(bench.neighbour.run([branches[order[0]].commit]))
        let outcome = try bench.ingest(bench.neighbour.fill([branches[order[1]].commit]))
        #expect(outcome.isFork)
        #expect(try bench.values("a") == [branches[0].value])
        #expect(
            outcome.losingCommits.flatMap(\.commits).map(\.header) == [branches[1].commit.header])
        #expect(bench.followUps.needsRestoration)
    }

    @Test(arguments: [[0, 1], [1, 0]])
    func `rewrites this node's losing record once, as a sibling of the winner`(order: [Int]) throws
    {
        var bench = try RulesBench()
        let branches = try bench.fork(by: bench.copy)
        try bench.ingest(bench.copy.run([branches[order[0]].commit]))
        try bench.ingest(bench.copy.fill([branches[order[1]].commit]))
        let rewrites: [Rewrite] = bench.followUps.takeRewrites()
        for lost in rewrites + rewrites {
            RecordRewriter(erasures: [:])
                .write(lost, with: &bench.writer, in: &bench.work, followUps: &bench.followUps)
        }
        #expect(try bench.values("a") == ["x", "y"])
        #expect(bench.writer.author.isInRescueGeneration)
        #expect(bench.work.counts.rewritten == 1)
    }
}

@Suite struct `The gap tracker` {
    @Test func `opens a gap for cells that a relay skipped, and the author closes it`() throws {
        var bench = try RulesBench()
        let peer: PeerWriter = bench.neighbour
        let commits: [Commit] = try (1...2).map { (count: UInt64) in
            var entry = CounterCell.Entry(life: peer.author.life)
            (entry.count, entry.total) = (count, Int64(count))
            let cell: Record = CounterCell([entry]).record(try RecordKey("a"), stamp: HybridTime(1))
            return peer.commit(RulesBench.counters, [cell], first: count)
        }
        let relayed = try bench.ingest(peer.run([commits[1]], after: 0), from: .otherSite)
        #expect(relayed.needsBackfill)
        #expect(bench.gaps.ranges == [commits[0].header.log: 1...2])
        #expect(try !bench.ingest(peer.run(commits)).isDuplicate)
        #expect(bench.gaps.ranges.isEmpty)
    }
}

@Suite struct `The follow-ups of a transaction` {
    @Test func `restore one range that covers all voided dots of a log`() throws {
        var bench = try RulesBench()
        let log = LogName(scope: scope, author: bench.neighbour.author)
        bench.followUps.restoreRecords(supersededBy: 7...9, of: log)
        bench.followUps.restoreRecords(supersededBy: 2...3, of: log)
        #expect(bench.followUps.takeRestoration(bench.context).needs.undo == [log: 2...9])
        #expect(!bench.followUps.needsRestoration)
    }
}
