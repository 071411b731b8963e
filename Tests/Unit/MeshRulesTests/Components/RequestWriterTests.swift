// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshTesting
import Testing

@testable import MeshRules

private let scope: Scope = RulesFixture.registers

/// Applies clients' requests within one transaction, without a store (see `RulesFixture`). The
/// helper `request` always uses the same idempotency key, so a second request is a retry. It must
/// get the first one's receipts, which identify the records that were written.
@Suite struct `The request writer` {
    private func request(_ text: String) throws -> WriteRequest {
        WriteRequest(
            scope: scope, writes: [try RulesFixture.put("a", text)],
            idempotency: ("key", Blake2b.hash(Array(text.utf8))))
    }

    @Test func `writes no part of a request of which a later part is refused`() throws {
        var fixture = try RulesFixture()
        let request = WriteRequest(
            .init(scope: scope, writes: [try RulesFixture.put("a", "1")]),
            [
                .init(
                    scope: RulesFixture.counters, writes: [Write(.increment(1), try RecordKey("a"))]
                )
            ])
        // The increment is refused, because it has no idempotency key.
        #expect(throws: WriteRefusal.missingIdempotencyKey(try RecordKey("a"))) {
            try fixture.write(request)
        }
        #expect(fixture.work.takeChanges().isEmpty)
    }

    @Test func `refuses the scope of another site`() throws {
        var fixture = try RulesFixture()
        let foreign: Scope = try #require(Scope("prices@site/s2"))
        let request = WriteRequest(scope: foreign, writes: [try RulesFixture.put("a", "1")])
        #expect(throws: WriteRefusal.notGranted(foreign)) { try fixture.write(request) }
    }

    @Test func `refuses only a fencing token that is below the stored number`() throws {
        var fixture = try RulesFixture()
        func write(token: UInt64) throws {
            var request = WriteRequest(
                scope: scope, writes: [try RulesFixture.put("a", "\(token)")])
            let record = KeyName(scope: scope, key: try RecordKey("b"))
            request.fencingToken = FencingToken(token, in: record)
            try fixture.write(request)
        }
        try write(token: 9)
        try fixture.ingest(
            fixture.neighbour.message(scope, [try fixture.neighbour.record("b", "10")]))
        try write(token: 11)
        try write(token: 10)
        #expect(throws: WriteRefusal.lockLost) { try write(token: 9) }
        #expect(try fixture.values("a") == ["10"])
    }

    @Test func `supersedes the version of a neighbour`() throws {
        var fixture = try RulesFixture()
        try fixture.ingest(
            fixture.neighbour.message(scope, [try fixture.neighbour.record("a", "old")]))
        try fixture.write(request("new"))
        #expect(try fixture.values("a") == ["new"])
    }

    @Test func `replays the receipts of its own request`() throws {
        var fixture = try RulesFixture()
        let first: [Receipt] = try fixture.write(request("1"))
        #expect(try fixture.write(request("1")) == first)
        #expect(fixture.work.counts.written == 1)
        #expect(throws: WriteRefusal.idempotencyMismatch) { try fixture.write(request("2")) }
    }

    @Test func `replays the receipts of a neighbour's request`() throws {
        var fixture = try RulesFixture()
        let part: RequestPart = try request("1").parts[0]
        let record = Record(
            kind: .put, stamp: HybridTime(1), key: try RecordKey("a"), context: .empty,
            contentType: "", body: Array("1".utf8),
            extensions: part.extensions(of: 0, isNew: true, withFingerprint: true))
        try fixture.ingest(fixture.neighbour.message(scope, [record]))
        #expect(try fixture.write(request("1")).map(\.dot) == [fixture.neighbour.dot(1)])
        #expect(fixture.work.counts.written == 0)
        #expect(throws: WriteRefusal.idempotencyMismatch) { try fixture.write(request("2")) }
    }
}

@Suite struct `The write planner` {
    private func plan(_ writes: [Write]) throws -> WritePlan {
        let fixture = try RulesFixture()
        let planner = WritePlanner(
            author: fixture.clone.author, merge: .register,
            replays: ReplayLookup(missingRecords: MissingRecords()), succession: RightsSuccession())
        var cost = WriteCost()
        return try planner.plan(
            WriteRequest(scope: scope, writes: writes).parts[0], cost: &cost, in: fixture.work)
    }

    @Test func `checks a condition against the earlier writes of the request`() throws {
        let create: Write = try RulesFixture.put("a", "1", if: .hasNoValue)
        #expect(try plan([create, RulesFixture.put("a", "2", if: .hasValue)]).recordCount == 2)
        #expect(throws: WriteRefusal.self) { try plan([create, create]) }
    }

    @Test func `plans a tombstone only for a key with a value`() throws {
        let delete = Write(.delete, try RecordKey("a"))
        let steps: [PlannedWrite] = try plan([delete, RulesFixture.put("a", "1"), delete, delete])
            .steps
        #expect(steps.map(\.recordCount) == [0, 1, 1, 0])
    }
}

/// Rights are the part of a bounded counter's value that a server may subtract on its own.
@Suite struct `A transfer of rights` {
    private func transfer(_ amount: Int64, on fixture: inout RulesFixture) throws {
        let request = RightsRequest(
            RightsMessage(RulesFixture.counters, try RecordKey("a"), amount: amount),
            for: fixture.neighbour.author.node)
        RightsTransfer(fixture.context, input: fixture.input)
            .grant(request, with: &fixture.writer, in: &fixture.work, followUps: &fixture.followUps)
    }

    @Test func `lowers what the giver may spend, and leaves the value`() throws {
        var fixture = try RulesFixture()
        try fixture.write(RulesFixture.increment(10, named: "delivery"))
        try transfer(4, on: &fixture)
        let live: [RecordVersion] = fixture.work.liveVersions(
            try RecordKey("a"), in: RulesFixture.counters)
        let rights = CounterRights(live.cellsByNode, succession: RightsSuccession())
        #expect(live.counterValue == 10)
        #expect(
            rights.of(fixture.clone.author.node) == 10
                - CounterRights.transferAmount(requested: 4, of: 10))
        #expect(throws: WriteRefusal.self) {
            try fixture.write(RulesFixture.increment(-10, named: "sale", hasFloor: true))
        }
    }

    @Test func `is refused by a node without rights`() throws {
        var fixture = try RulesFixture()
        try transfer(4, on: &fixture)
        #expect(fixture.work.counts.transfersRefused == 1)
        #expect(fixture.work.takeChanges().isEmpty)
    }
}
