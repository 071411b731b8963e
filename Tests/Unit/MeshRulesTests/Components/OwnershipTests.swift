// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshTesting
import Testing

@testable import MeshRules

@Suite struct `The writer of a record` {
    private let key: RecordKey
    private var fixture: RulesFixture

    init() throws {
        key = try RecordKey("a")
        fixture = try RulesFixture()
    }

    private var writers: [String?] {
        fixture.work.liveVersions(key, in: RulesFixture.registers).map(\.record.writer)
    }

    /// Writes under a grant for own records, or as a local client if there is no name.
    private mutating func refusal(of kind: Record.Kind, by name: String?) -> WriteRefusal? {
        var write = Write(kind, key)
        write.needsOwnership = name != nil
        var request = WriteRequest(scope: RulesFixture.registers, writes: [write])
        request.writer = name.map {
            WriterName(of: AppToken(name: $0, hash: .zero, expires: 0, grants: []))
        }
        do throws(WriteRefusal) { try fixture.write(request) } catch { return error }
        return nil
    }

    @Test mutating func `alone may change it, and is not named by its tombstone`() {
        let refused: WriteRefusal? = .notOwner(key)
        let attempts: [WriteRefusal?] = [
            refusal(of: .put, by: "ann"), refusal(of: .put, by: "bob"),
            refusal(of: .delete, by: "bob"), refusal(of: .put, by: "ann"),
        ]
        #expect(attempts == [nil, refused, refused, nil])
        #expect(writers == ["ann"])
        _ = refusal(of: .delete, by: "ann")
        #expect(writers == [nil])
        _ = refusal(of: .put, by: "bob")
        #expect(writers == ["bob"])
    }

    @Test mutating func `owns nothing that a client without a token has replaced`() {
        _ = refusal(of: .put, by: "ann")
        _ = refusal(of: .put, by: nil)
        let result: WriteRefusal? = refusal(of: .delete, by: "ann")
        #expect(result == WriteRefusal.notOwner(key))
    }

    @Test mutating func `cannot remove another writer's sibling`() throws {
        _ = refusal(of: .put, by: "ann")
        let sibling = Record(
            kind: .put, stamp: HybridTime(1), key: key, context: .empty, contentType: "", body: [])
        try fixture.ingest(fixture.neighbour.message(RulesFixture.registers, [sibling]))
        let result: WriteRefusal? = refusal(of: .delete, by: "ann")
        #expect(result == WriteRefusal.notOwner(key))
    }
}

@Suite struct `What grants allow for a write` {
    private let put: Write.Effect = .put(contentType: "", body: [])

    private func allowance(
        _ effect: Write.Effect, ttl: UInt32? = nil, in merge: MergeKind = .register,
        under texts: [String]
    ) throws -> WriteAllowance {
        var write = Write(effect, try RecordKey("a"))
        write.ttlSeconds = ttl
        return WriteAllowance(for: write, in: merge, under: texts.compactMap { AppGrant($0) })
    }

    @Test func `is at most the cap, which is also the default`() throws {
        let cap: RetentionPeriod = try #require(RetentionPeriod(seconds: 60))
        let grants: [String] = ["holds:o+1m"]
        #expect(try allowance(put, under: grants) == .allowed(.ownKeys, ttlSeconds: 60))
        #expect(try allowance(put, ttl: 5, under: grants) == .allowed(.ownKeys, ttlSeconds: 5))
        #expect(try allowance(put, ttl: 61, under: grants) == .capped(cap))
        #expect(try allowance(.delete, under: grants) == .allowed(.ownKeys, ttlSeconds: nil))
        #expect(try allowance(put, in: .log, under: grants) == .capped(cap))
        #expect(try allowance(.increment(1), in: .counter, under: grants) == .denied)
        #expect(try allowance(.increment(1), in: .counter, under: ["*:w+1m"]) == .capped(cap))
    }

    @Test func `never combines the reach of one grant with the cap of another`() throws {
        let grants: [String] = ["holds:a", "holds:w+1m"]
        #expect(try allowance(put, under: grants) == .allowed(.newKeys, ttlSeconds: nil))
        #expect(try allowance(put, ttl: 61, under: grants) == .allowed(.newKeys, ttlSeconds: 61))
        #expect(try allowance(put, ttl: 60, under: grants) == .allowed(.allKeys, ttlSeconds: 60))
    }
}
