// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshTesting
import Testing

@testable import MeshRules

private let scope: Scope = RulesBench.registers

@Suite struct `The local author` {
    @Test func `leaves its initial generation only once`() throws {
        var bench = try RulesBench()
        bench.writer.author.leaveInitialGeneration(in: &bench.work)
        bench.writer.author.leaveInitialGeneration(in: &bench.work)
        #expect(bench.writer.author.current.life == RulesBench.spareLife)
        #expect(bench.writer.author.newEpoch == bench.input.spareEpoch)
        #expect(bench.work.takeChanges().count == 2)
    }

    @Test func `can change its generation and keep the feed's epoch`() throws {
        var bench = try RulesBench()
        bench.writer.author.leaveInitialGeneration(keepingEpoch: true, in: &bench.work)
        #expect(!bench.writer.author.isInInitialGeneration)
        #expect(bench.writer.author.newEpoch == nil)
    }

    @Test func `begins a distinct generation for each rescue`() throws {
        var bench = try RulesBench()
        var generations: Set<Life> = [RulesBench.life]
        for _ in 0..<3 {
            bench.writer.author.beginRescueGeneration(in: &bench.work)
            generations.insert(bench.writer.author.current.life)
        }
        #expect(generations.count == 4)
    }
}

/// Each writer generation has its own log, whose first commit can inherit a chain of earlier
/// generations (a lineage). A rescue generation rewrites records that lost a fork.
@Suite struct `The log writer` {
    private let earlier: Life = Life(3 << 32)

    @Test func `signs the records of a scope in one commit`() throws {
        var bench = try RulesBench()
        try bench.append("a", "1")
        try bench.append("b", "2")
        #expect(bench.sign().map(\.header.range) == [1...2])
        #expect(bench.work.counts.signatures == 1)
    }

    @Test func `sends no record that its own commit supersedes`() throws {
        var bench = try RulesBench()
        try bench.append("a", "1")
        try bench.append("a", "2")
        #expect(bench.sign().flatMap(\.sequences) == [2])
        #expect(try bench.values("a") == ["2"])
    }

    @Test func `signs a full draft and chains the next commit to it`() throws {
        var bench = try RulesBench()
        try bench.append("a", "1")
        bench.writer.reserve(
            records: 1, bytes: RuleLimits.draftBytes, of: scope,
            under: bench.copy.policy(of: "prices"), in: &bench.work)
        try bench.append("b", "2")
        let headers: [CommitHeader] = bench.sign().map(\.header)
        try #require(headers.map(\.range) == [1...1, 2...2])
        #expect(headers[1].previous == headers[0].id(in: bench.context.mesh))
    }

    @Test func `inherits an intact earlier generation`() throws {
        var bench = try RulesBench(ownHeads: [
            earlier: LogHead(frontier: 5, id: .zero, inherits: [])
        ])
        try bench.append("a", "1")
        #expect(bench.sign().map(\.header.inherits) == [[Inheritance(life: earlier, through: 5)]])
    }

    @Test func `inherits no generation with a corrupt record`() throws {
        let head = LogHead(frontier: 5, id: .zero, inherits: [], firstHole: 3)
        var bench = try RulesBench(ownHeads: [earlier: head])
        try bench.append("a", "1")
        #expect(bench.sign().map(\.header.inherits) == [[]])
    }

    @Test func `inherits nothing in a rescue generation`() throws {
        var bench = try RulesBench(ownHeads: [
            earlier: LogHead(frontier: 5, id: .zero, inherits: [])
        ])
        bench.writer.beginRescueGeneration(in: &bench.work)
        try bench.append("a", "1")
        #expect(bench.sign().map(\.header.inherits) == [[]])
    }

    @Test func `summarises another full lineage when it fills its own`() throws {
        let (first, second) = (Life(4 << 32), Life(5 << 32))
        var bench = try RulesBench(
            ownHeads: [
                earlier: LogHead(frontier: 5, id: .zero, inherits: []),
                first: LogHead(frontier: 1, id: .zero, inherits: []),
                second: LogHead(
                    frontier: 1, id: .zero, inherits: [Inheritance(life: first, through: 1)]),
            ], lineageLength: 2)
        try bench.append("a", "1")
        #expect(bench.sign().map(\.header.author.life.isSeal) == [true, false])
        let candidates: Set<LogName>? = bench.followUps.takeLogRemoval()?.candidates
        #expect(candidates?.contains { $0.author.life == first } == true)
    }

    @Test(arguments: [nil, 3] as [UInt64?])
    func `leaves its generation only if a record of it is corrupt`(hole: UInt64?) throws {
        let head = LogHead(frontier: 5, id: .zero, inherits: [], firstHole: hole)
        var bench = try RulesBench(ownHeads: [RulesBench.life: head])
        bench.writer.avoidSupersedingLostRecords(of: scope, in: &bench.work)
        #expect(bench.writer.author.isInInitialGeneration == (hole == nil))
    }
}
