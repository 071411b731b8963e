// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshStore
import MeshTesting
import Testing

@testable import MeshRules

private let scope: Scope = RulesFixture.registers

/// Feeds peers' messages to the rules of one transaction, without a store (see `RulesFixture`).
///
/// A log is known up to a sequence number, its *frontier*. A message either extends the log (a
/// *run*) or supplies commits before the frontier (a *fill*). `fixture.clone` is a second machine
/// with the key of the node under test, and writes to the same log.
@Suite struct `The commit ingester` {
    @Test func `advances the frontier once for a run that arrives twice`() throws {
        var fixture = try RulesFixture()
        let run: CommitsMessage = fixture.neighbour.message(
            scope, [try fixture.neighbour.record("a")])
        #expect(try fixture.ingest(run).frontier == 1)
        #expect(try fixture.ingest(run).isDuplicate)
        #expect(fixture.work.counts.ingested == 1)
    }

    @Test func `stores nothing of a run beyond a gap`() throws {
        var fixture = try RulesFixture()
        let run = fixture.neighbour.message(scope, [try fixture.neighbour.record("a")], first: 3)
        #expect(try fixture.ingest(run).hasGap)
        #expect(fixture.work.takeChanges().isEmpty)
    }

    @Test func `changes nothing for a commit with a wrong signature`() throws {
        var fixture = try RulesFixture()
        let run: CommitsMessage = fixture.neighbour.message(
            scope, [try fixture.neighbour.record("a")], key: fixture.clone.identity.nodeKey)
        #expect(try fixture.ingest(run).refusal == .badSignature)
        #expect(fixture.work.takeChanges().isEmpty)
    }

    /// The record claims to have seen record 9 of another log, which has not arrived.
    @Test func `keeps only the header of a commit whose context is unknown`() throws {
        var fixture = try RulesFixture()
        let record: Record = try fixture.neighbour.record("a", seen: [fixture.clone.dot(9)])
        let outcome: IngestOutcome = try fixture.ingest(fixture.neighbour.message(scope, [record]))
        #expect(
            outcome.waitsFor
                == .record(LogName(scope: scope, author: fixture.clone.author), sequence: 9))
        // The signed header still shows that the neighbour's log reaches sequence number 1.
        #expect(outcome.signedThrough == 1)
        #expect(try fixture.values("a").isEmpty)
    }

    @Test func `keeps concurrent versions as siblings`() throws {
        var fixture = try RulesFixture()
        try fixture.append("a", "own")
        try fixture.ingest(
            fixture.neighbour.message(scope, [try fixture.neighbour.record("a", "other")]))
        #expect(try fixture.values("a") == ["other", "own"])
    }

    @Test func `responds to a fill of a superseded record with its successor`() throws {
        var fixture = try RulesFixture()
        let peer: PeerWriter = fixture.neighbour
        let commit: Commit = peer.commit(scope, [try peer.record("a", "old")])
        try fixture.ingest(peer.run([commit]))
        try fixture.write(WriteRequest(scope: scope, writes: [try RulesFixture.put("a", "new")]))
        // The peer evidently lacks "new", so the outcome asks to send it this node's record 1.
        let successor: StreamRequest = .dots(scope, fixture.clone.author, SyncPart.entries([1]))
        #expect(try fixture.ingest(peer.fill([commit])).replies == [successor])
    }

    /// Such a commit reveals a clone or a restore, so the node moves to new logs. The fixture
    /// supplies the ID of their generation in advance.
    @Test func `starts a new writer generation on receiving an own commit that it lacks`() throws {
        var fixture = try RulesFixture()
        try fixture.ingest(fixture.clone.message(scope, [try fixture.clone.record("a")]))
        #expect(fixture.writer.author.current.generation == RulesFixture.spareGeneration)
    }

    /// The clone sends commit 2. Unless that names the hash of this node's commit 1 as its
    /// predecessor, the clone has another commit 1, which might replace this node's.
    @Test(arguments: [true, false])
    func `rewrites its own record if a clone's successor does not chain to it`(isChained: Bool)
        throws
    {
        var fixture = try RulesFixture()
        try fixture.append("a", "own")
        let last: Digest = try #require(fixture.sign().last).header.id(in: fixture.context.mesh)
        try fixture.ingest(
            fixture.clone.message(
                scope, [try fixture.clone.record("a", "copy")], first: 2,
                previous: isChained ? last : nil))
        let rescued: [Dot] = fixture.followUps.takeRewrites().map(\.originalDot)
        #expect(rescued == (isChained ? [] : [fixture.clone.dot(1)]))
    }
}

/// A log forks if its author signs two commits with the same sequence numbers.
@Suite struct `The fork resolver` {
    @Test(arguments: [[0, 1], [1, 0]])
    func `keeps the commit with the lower hash, and forwards the other`(order: [Int]) throws {
        var fixture = try RulesFixture()
        let branches = try fixture.fork(by: fixture.neighbour)
        try fixture.ingest(fixture.neighbour.run([branches[order[0]].commit]))
        let outcome = try fixture.ingest(fixture.neighbour.fill([branches[order[1]].commit]))
        #expect(outcome.isFork)
        #expect(try fixture.values("a") == [branches[0].value])
        #expect(
            outcome.losingCommits.flatMap(\.commits).map(\.header) == [branches[1].commit.header])
        #expect(fixture.followUps.needsRestoration)
    }

    @Test(arguments: [[0, 1], [1, 0]])
    func `rewrites this node's losing record once, as a sibling of the winner`(order: [Int]) throws
    {
        var fixture = try RulesFixture()
        let branches = try fixture.fork(by: fixture.clone)
        try fixture.ingest(fixture.clone.run([branches[order[0]].commit]))
        try fixture.ingest(fixture.clone.fill([branches[order[1]].commit]))
        let rewrites: [Rewrite] = fixture.followUps.takeRewrites()
        for lost in rewrites + rewrites {
            RecordRewriter(erasures: [:])
                .write(
                    lost, with: &fixture.writer, in: &fixture.work, followUps: &fixture.followUps)
        }
        #expect(try fixture.values("a") == ["x", "y"])
        // The rewrite goes to a new log that claims to have seen nothing, so the winner stays.
        #expect(fixture.writer.author.isInRescueGeneration)
        #expect(fixture.work.counts.rewritten == 1)
    }
}

/// A *cell* is the record in which one server totals its increments of a counter. A server that
/// relays a log omits superseded cells, so the receiver notes a gap for their author to fill.
@Suite struct `The gap tracker` {
    @Test func `opens a gap for cells that a relay skipped, and the author closes it`() throws {
        var fixture = try RulesFixture()
        let peer: PeerWriter = fixture.neighbour
        let commits: [Commit] = try (1...2).map { (count: UInt64) in
            var entry = CounterCell.Entry(generation: peer.author.generation)
            (entry.count, entry.total) = (count, Int64(count))
            let cell: Record = CounterCell([entry]).record(try RecordKey("a"), stamp: HybridTime(1))
            return peer.commit(RulesFixture.counters, [cell], first: count)
        }
        let relayed = try fixture.ingest(peer.run([commits[1]], after: 0), from: .otherSite)
        #expect(relayed.needsBackfill)
        #expect(fixture.gaps.ranges == [commits[0].header.log: 1...2])
        #expect(try !fixture.ingest(peer.run(commits)).isDuplicate)
        #expect(fixture.gaps.ranges.isEmpty)
    }
}

/// When a revocation or a fork removes records, a follow-up restores what they had superseded.
@Suite struct `The follow-ups of a transaction` {
    @Test func `merge the removed ranges of a log into one range to undo`() throws {
        var fixture = try RulesFixture()
        let log = LogName(scope: scope, author: fixture.neighbour.author)
        fixture.followUps.restoreRecords(supersededBy: 7...9, of: log)
        fixture.followUps.restoreRecords(supersededBy: 2...3, of: log)
        #expect(
            fixture.followUps.takeRestoration(fixture.context).initialReads.supersededByRange == [
                log: 2...9
            ])
        #expect(!fixture.followUps.needsRestoration)
    }
}
