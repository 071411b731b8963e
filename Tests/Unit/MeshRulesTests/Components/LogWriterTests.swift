// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshTesting
import Testing

@testable import MeshRules

private let scope: Scope = RulesFixture.registers

/// A node numbers its records in one log per scope. If it may have lost writes, it starts a fresh
/// set of logs, a new *writer generation*, so that it reuses no sequence number. It normally also
/// begins a new epoch of the change feed, which invalidates the consumers' cursors.
///
/// The fixture is one open transaction. It starts in the *initial* generation, and has spare IDs
/// ready for the next generation and epoch.
@Suite struct `The local author` {
    @Test func `leaves its initial generation only once`() throws {
        var fixture = try RulesFixture()
        fixture.writer.author.ensureNewGeneration(in: &fixture.work)
        fixture.writer.author.ensureNewGeneration(in: &fixture.work)
        #expect(fixture.writer.author.current.generation == RulesFixture.spareGeneration)
        #expect(fixture.writer.author.newEpoch == fixture.input.spareEpoch)
        // The first call stored a generation and an epoch. The second call stored nothing.
        #expect(fixture.work.takeChanges().count == 2)
    }

    @Test func `can change its generation and keep the feed's epoch`() throws {
        var fixture = try RulesFixture()
        fixture.writer.author.ensureNewGeneration(keepingEpoch: true, in: &fixture.work)
        #expect(!fixture.writer.author.isInInitialGeneration)
        #expect(fixture.writer.author.newEpoch == nil)
    }

    @Test func `begins a distinct generation each time that it rewrites discarded records`() throws
    {
        var fixture = try RulesFixture()
        var generations: Set<WriterGeneration> = [RulesFixture.generation]
        for _ in 0..<3 {
            fixture.writer.author.beginRescueGeneration(in: &fixture.work)
            generations.insert(fixture.writer.author.current.generation)
        }
        #expect(generations.count == 4)
    }
}

/// The log writer collects a node's records in a draft, and signs the draft as a commit.
@Suite struct `The log writer` {
    /// A generation in which this node wrote before. The IDs of generations are arbitrary.
    private let earlier: WriterGeneration = WriterGeneration(3 << 32)

    @Test func `signs the records of a scope in one commit`() throws {
        var fixture = try RulesFixture()
        try fixture.append("a", "1")
        try fixture.append("b", "2")
        #expect(fixture.sign().map(\.header.range) == [1...2])
        #expect(fixture.work.counts.signatures == 1)
    }

    @Test func `sends no record that its own commit supersedes`() throws {
        var fixture = try RulesFixture()
        try fixture.append("a", "1")
        try fixture.append("a", "2")
        #expect(fixture.sign().flatMap(\.sequences) == [2])
        #expect(try fixture.values("a") == ["2"])
    }

    @Test func `signs a full draft and chains the next commit to it`() throws {
        var fixture = try RulesFixture()
        try fixture.append("a", "1")
        fixture.writer.reserve(
            records: 1, bytes: RuleLimits.sharedCommitBytesMax, of: scope,
            under: fixture.clone.policy(of: "prices"), in: &fixture.work)
        try fixture.append("b", "2")
        let headers: [CommitHeader] = fixture.sign().map(\.header)
        try #require(headers.map(\.range) == [1...1, 2...2])
        #expect(headers[1].previous == headers[0].id(in: fixture.context.mesh))
    }

    /// The first commit of a new log declares how much of the node's earlier logs it has seen. It
    /// *inherits* them, so its records supersede theirs.
    @Test func `inherits an intact earlier generation`() throws {
        var fixture = try RulesFixture(ownHeads: [
            earlier: LogHead(frontier: 5, id: .zero, lineage: [])
        ])
        try fixture.append("a", "1")
        #expect(
            fixture.sign().map(\.header.inherits) == [
                [LineageEntry(generation: earlier, through: 5)]
            ])
    }

    @Test func `inherits no generation with a corrupt record`() throws {
        let head = LogHead(frontier: 5, id: .zero, lineage: [], firstCorrupt: 3)
        var fixture = try RulesFixture(ownHeads: [earlier: head])
        try fixture.append("a", "1")
        #expect(fixture.sign().map(\.header.inherits) == [[]])
    }

    /// A rescue generation rewrites records that lost a fork (two commits for one sequence number).
    /// If it inherited the forked log, the rewritten records would supersede the winners.
    @Test func `inherits nothing in a rescue generation`() throws {
        var fixture = try RulesFixture(ownHeads: [
            earlier: LogHead(frontier: 5, id: .zero, lineage: [])
        ])
        fixture.writer.beginRescueGeneration(in: &fixture.work)
        try fixture.append("a", "1")
        #expect(fixture.sign().map(\.header.inherits) == [[]])
    }

    /// A *lineage* is a chain of generations in which each inherits the earlier ones. A *summary*
    /// is a commit that lists where a lineage's logs end, so that they can be removed. The current
    /// lineage is still being written to, so the finished one is summarised.
    @Test func `summarises another lineage when its own reaches the length limit`() throws {
        // A lineage may have two generations here. The lineage `first`, `second` is full, so the
        // current generation cannot extend it and extends `earlier` instead. That fills its own
        // lineage too, which triggers the summary of `first` and `second`.
        let (first, second) = (WriterGeneration(4 << 32), WriterGeneration(5 << 32))
        var fixture = try RulesFixture(
            ownHeads: [
                earlier: LogHead(frontier: 5, id: .zero, lineage: []),
                first: LogHead(frontier: 1, id: .zero, lineage: []),
                second: LogHead(
                    frontier: 1, id: .zero, lineage: [LineageEntry(generation: first, through: 1)]),
            ], lineageLength: 2)
        try fixture.append("a", "1")
        // The summary is signed before the commit with the record.
        #expect(fixture.sign().map(\.header.author.generation.isSummary) == [true, false])
        let candidates: Set<LogName>? = fixture.followUps.takeLogRemoval()?.candidates
        #expect(candidates?.contains { $0.author.generation == first } == true)
    }

    @Test(arguments: [nil, 3] as [UInt64?])
    func `leaves its generation only if a record of it is corrupt`(firstCorrupt: UInt64?) throws {
        let head = LogHead(frontier: 5, id: .zero, lineage: [], firstCorrupt: firstCorrupt)
        var fixture = try RulesFixture(ownHeads: [RulesFixture.generation: head])
        fixture.writer.avoidSupersedingLostRecords(of: scope, in: &fixture.work)
        #expect(fixture.writer.author.isInInitialGeneration == (firstCorrupt == nil))
    }
}
