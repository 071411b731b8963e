// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshStore
import MeshTesting
import Testing

@testable import MeshRules

@Suite struct `A request that skips unchanged puts` {
    private let scope: Scope = RulesFixture.registers
    private let put: Write
    private var fixture: RulesFixture

    init() throws {
        put = try RulesFixture.put("a", "1")
        fixture = try RulesFixture()
    }

    /// Whether each write got a record.
    private mutating func writes(
        _ writes: Write..., origin: String? = nil, isRetry: Bool = false
    ) throws -> [Bool] {
        var request = WriteRequest(scope: scope, writes: writes)
        request.skipsUnchanged = true
        request.origin = origin.flatMap { WriteOrigin($0) }
        request.isRetry = isRetry
        return try fixture.write(request).map { $0.dot != nil }
    }

    @Test mutating func `changes nothing in the store`() throws {
        #expect(try writes(put) == [true])
        fixture.sign()
        _ = fixture.work.takeChanges()
        #expect(try writes(put, put) == [false, false])
        fixture.sign()
        #expect(fixture.work.takeChanges().isEmpty)
    }

    @Test mutating func `writes another content type or origin, and a retry`() throws {
        #expect(try writes(Write(.put, put.key, contentType: "a/b", body: put.body)) == [true])
        #expect(try writes(put) == [true])
        #expect(try writes(put, isRetry: true) == [true])
        #expect(try writes(put, origin: "erp") == [true])
        #expect(try writes(put, origin: "erp") == [false])
    }

    @Test mutating func `sets, renews and ends a lifetime`() throws {
        var expiring: Write = put
        expiring.ttlSeconds = 60
        for write in [put, expiring, expiring, put] { #expect(try writes(write) == [true]) }
    }

    @Test mutating func `tells an empty value from a tombstone`() throws {
        #expect(try writes(put, Write(.delete, put.key)) == [true, true])
        #expect(try writes(Write(.put, put.key)) == [true])
    }

    @Test mutating func `restores a value that the same request has replaced`() throws {
        #expect(try writes(put) == [true])
        #expect(try writes(RulesFixture.put("a", "2"), put) == [true, true])
        #expect(try fixture.values("a") == ["1"])
    }

    @Test(arguments: [false, true])
    mutating func `replaces a neighbour's equal value`(isSibling: Bool) throws {
        if isSibling { #expect(try writes(put) == [true]) }
        let record = Record(
            kind: .put, stamp: HybridTime(1), key: put.key, context: .empty, contentType: "",
            body: put.body)
        try fixture.ingest(fixture.neighbour.message(scope, [record]))
        #expect(try fixture.values("a").count == (isSibling ? 2 : 1))
        #expect(try writes(put) == [true])
    }

    @Test mutating func `relies on no version that is erased or may have a lost successor`() throws
    {
        #expect(try writes(put) == [true])
        let live: [RecordVersion] = fixture.work.liveVersions(put.key, in: scope)
        let later = Author(node: fixture.context.node, generation: RulesFixture.spareGeneration)
        let mesh: MeshID = fixture.context.mesh
        let erasure = try Erasure(
            of: [Erasure.Target(key: put.key, in: scope, mesh: mesh)], in: scope, before: 1,
            cutoffs: Context(live.map(\.dot)), key: fixture.context.key, mesh: mesh)
        let erased = ErasureSet([erasure], of: scope, mesh: mesh)
        let rules: [UnchangedPuts] = [
            UnchangedPuts(author: later, origin: nil, erasures: nil, mayLackRecords: false),
            UnchangedPuts(author: later, origin: nil, erasures: nil, mayLackRecords: true),
            UnchangedPuts(author: later, origin: nil, erasures: erased, mayLackRecords: false),
        ]
        #expect(rules.map { $0.canSkip(put, over: live) } == [true, false, false])
    }
}
