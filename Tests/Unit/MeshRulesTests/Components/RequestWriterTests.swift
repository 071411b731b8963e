// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshTesting
import Testing

@testable import MeshRules

private let scope: Scope = RulesBench.registers

@Suite struct `The request writer` {
    private func request(_ text: String) throws -> WriteRequest {
        WriteRequest(
            scope: scope, writes: [try RulesBench.put("a", text)],
            idempotency: ("key", Blake2b.hash(Array(text.utf8))))
    }

    @Test func `writes no part of a request of which a later part is refused`() throws {
        var bench = try RulesBench()
        let request = WriteRequest(
            .init(scope: scope, writes: [try RulesBench.put("a", "1")]),
            [.init(scope: RulesBench.counters, writes: [Write(.increment(1), try RecordKey("a"))])])
        #expect(throws: WriteRefusal.unnamed(try RecordKey("a"))) { try bench.write(request) }
        #expect(bench.work.takeChanges().isEmpty)
    }

    @Test func `refuses the scope of another site`() throws {
        var bench = try RulesBench()
        let foreign: Scope = try #require(Scope("prices@site/s2"))
        let request = WriteRequest(scope: foreign, writes: [try RulesBench.put("a", "1")])
        #expect(throws: WriteRefusal.notGranted(foreign)) { try bench.write(request) }
    }

    @Test func `supersedes the version of a neighbour`() throws {
        var bench = try RulesBench()
        try bench.ingest(bench.neighbour.message(scope, [try bench.neighbour.record("a", "old")]))
        try bench.write(request("new"))
        #expect(try bench.values("a") == ["new"])
    }

    @Test func `replays the receipts of its own request`() throws {
        var bench = try RulesBench()
        let first: [Receipt] = try bench.write(request("1"))
        #expect(try bench.write(request("1")) == first)
        #expect(bench.work.counts.written == 1)
        #expect(throws: WriteRefusal.idempotencyMismatch) { try bench.write(request("2")) }
    }

    @Test func `replays the receipts of a neighbour's request`() throws {
        var bench = try RulesBench()
        let part: RequestPart = try request("1").parts[0]
        let record = Record(
            kind: .put, stamp: HybridTime(1), key: try RecordKey("a"), context: .empty,
            contentType: "", body: Array("1".utf8),
            extensions: part.extensions(of: 0, isNew: true, withFingerprint: true))
        try bench.ingest(bench.neighbour.message(scope, [record]))
        #expect(try bench.write(request("1")).map(\.dot) == [bench.neighbour.dot(1)])
        #expect(bench.work.counts.written == 0)
        #expect(throws: WriteRefusal.idempotencyMismatch) { try bench.write(request("2")) }
    }
}

@Suite struct `The write planner` {
    private func plan(_ writes: [Write]) throws -> WritePlan {
        let bench = try RulesBench()
        let planner = WritePlanner(
            author: bench.copy.author, merge: .register,
            replays: ReplayLookup(missing: MissingRecords()), succession: RightsSuccession())
        return try planner.plan(WriteRequest(scope: scope, writes: writes).parts[0], in: bench.work)
    }

    @Test func `checks a condition against the earlier writes of the request`() throws {
        let create: Write = try RulesBench.put("a", "1", if: .holdsNone)
        #expect(try plan([create, RulesBench.put("a", "2", if: .holdsValue)]).recordCount == 2)
        #expect(throws: WriteRefusal.self) { try plan([create, create]) }
    }

    @Test func `plans a tombstone only for a key with a value`() throws {
        let delete = Write(.delete, try RecordKey("a"))
        let steps: [PlannedWrite] = try plan([delete, RulesBench.put("a", "1"), delete, delete])
            .steps
        #expect(steps.map(\.recordCount) == [0, 1, 1, 0])
    }
}

@Suite struct `A transfer of rights` {
    private func transfer(_ amount: Int64, on bench: inout RulesBench) throws {
        let request = RightsWish(
            RightsMessage(RulesBench.counters, try RecordKey("a"), amount: amount),
            for: bench.neighbour.author.node)
        RightsTransfer(bench.context, input: bench.input)
            .grant(request, with: &bench.writer, in: &bench.work, followUps: &bench.followUps)
    }

    @Test func `lowers what the giver may spend, and leaves the value`() throws {
        var bench = try RulesBench()
        try bench.write(RulesBench.increment(10, named: "delivery"))
        try transfer(4, on: &bench)
        let live: [HeldVersion] = bench.work.live(try RecordKey("a"), in: RulesBench.counters)
        let rights = CounterRights(live.cellsByNode, succession: RightsSuccession())
        #expect(live.counterValue == 10)
        #expect(rights.of(bench.copy.author.node) == 10 - CounterRights.gift(wanted: 4, of: 10))
        #expect(throws: WriteRefusal.self) {
            try bench.write(RulesBench.increment(-10, named: "sale", hasFloor: true))
        }
    }

    @Test func `is refused by a node without rights`() throws {
        var bench = try RulesBench()
        try transfer(4, on: &bench)
        #expect(bench.work.counts.transfersRefused == 1)
        #expect(bench.work.takeChanges().isEmpty)
    }
}
