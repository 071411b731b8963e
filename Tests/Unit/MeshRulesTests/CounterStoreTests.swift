// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// Increments counters at two servers of a site, which exchange records only in `sync`. The
/// arguments of `add` are the key, the amount and the idempotency key. Each server writes its own
/// *cell* of a counter: a record with its total and its last 64 increments.
///
/// `stock` is the counters' scope. `site.attacker` is a third server, which signs arbitrary
/// records. `site.cell` encodes a cell of the attacker with a given total, and `site.record` wraps
/// a body in a record for the key "a".
@Suite struct `A namespace of counters` {
    @Test(.enabled(if: runsSlowTests), arguments: StoreKind.allCases)
    func `sums the increments from both sides of a partition`(kind: StoreKind) async throws {
        let site = try await MergeSite(kind)
        #expect(try await site.one.add("a", 1000, "in")?.value == 1000)
        try await site.sync()
        for sale in 0..<100 {
            #expect(try await site.one.add("a", -1, "one \(sale)")?.value == 999 - Int64(sale))
            _ = try await site.other.add("a", -1, "other \(sale)")
        }
        try await site.sync()
        #expect(try site.one.json(stock, "a") == #"{"value":800}"#)
        #expect(try site.other.json(stock, "a") == #"{"value":800}"#)
        #expect(
            try site.one.reader.get(RecordKey("a"), in: stock)?.etag
                == site.other.reader.get(RecordKey("a"), in: stock)?.etag)
        #expect(try site.one.reader.get(RecordKey("a"), in: stock)?.versions.count == 1)
    }

    @Test func `counts a retry once, whether it reaches one server or both`() async throws {
        let site = try await MergeSite()
        let first = try await site.one.add("a", -2, "sale")
        #expect(try await site.one.add("a", -2, "sale") == first)
        // The other server has not received the first attempt yet.
        _ = try await site.other.add("a", -2, "sale")
        try await site.sync()
        #expect(try site.one.json(stock, "a") == #"{"value":-2}"#)
        _ = try await site.one.add("a", -5, "next")
        try await site.sync()
        let again = try await site.other.add("a", -5, "next")
        #expect(again?.value == -7)
        #expect(try site.other.json(stock, "a") == #"{"value":-7}"#)
        try await site.sync()
        #expect(try site.one.json(stock, "a") == #"{"value":-7}"#)
    }

    @Test func `recognises a retry at a neighbour after the cell has stopped listing it`()
        async throws
    {
        let site = try await MergeSite()
        for sale in 0..<200 {
            _ = try await site.one.add("a", -1, "sale \(sale)")
            if sale % 20 == 19 { try await site.sync() }
        }
        for sale in 0..<200 {
            #expect(try await site.other.add("a", -1, "sale \(sale)")?.value == -200)
        }
        await #expect(throws: StoreError.refused(.idempotencyMismatch)) {
            _ = try await site.other.add("a", -2, "sale 0")
        }
        try await site.sync()
        #expect(try site.one.json(stock, "a") == #"{"value":-200}"#)
    }

    @Test func `replays a conditional increment without checking the condition again`() async throws
    {
        let site = try await MergeSite()
        let key = try RecordKey("a")
        var request = WriteRequest(
            scope: stock, writes: [Write(.increment(3), key, condition: .hasNoValue)])
        request.idempotency = ("first", .zero)
        _ = try await site.one.writer.write(request)
        try await site.sync()
        // The key now has a value. A retry still succeeds, but a new request fails the condition.
        #expect(try await site.one.writer.write(request).first?.value == 3)
        let original = request
        await #expect(throws: StoreError.self) {
            var second = original
            second.idempotency = ("second", .zero)
            _ = try await site.one.writer.write(second)
        }
    }

    @Test func `can be decremented after two servers together exceeded the limit`() async throws {
        let site = try await MergeSite()
        let limit = CounterSpecification.amountMax
        _ = try await site.one.add("a", limit, "one")
        _ = try await site.other.add("a", limit, "other")
        try await site.sync()
        #expect(try site.one.json(stock, "a") == "{\"value\":\(limit)}")
        await #expect(throws: StoreError.self) { _ = try await site.one.add("a", 1, "more") }
        #expect(try await site.one.add("a", -limit, "back") != nil)
        #expect(try await site.one.add("a", -5, "and on")?.value == limit - 5)
    }

    @Test func `accepts only increments that have an idempotency key and are in range`()
        async throws
    {
        let site = try await MergeSite()
        let limit = CounterSpecification.amountMax
        let key = try RecordKey("a")
        for effect in [
            Write.Effect.put(contentType: "", body: [1]), .delete, .patch(Array("{}".utf8)),
        ] {
            await #expect(throws: StoreError.self) {
                _ = try await site.one.writer.write(
                    WriteRequest(scope: stock, writes: [Write(effect, key)]))
            }
        }
        await #expect(throws: StoreError.refused(.missingIdempotencyKey(key))) {
            _ = try await site.one.writer.write(
                WriteRequest(scope: stock, writes: [Write(.increment(1), key)]))
        }
        for amount in [0, limit + 1, .min, .max] {
            await #expect(throws: StoreError.self) {
                _ = try await site.one.add("a", amount, "\(amount)")
            }
        }
        _ = try await site.one.add("a", limit, "all")
        await #expect(throws: StoreError.self) { _ = try await site.one.add("a", 1, "more") }
        // The limit applies to the sum of a batch.
        var batch = WriteRequest(
            scope: stock, writes: [limit, limit].map { Write(.increment($0), key) })
        batch.first.writes[0].key = try RecordKey("b")
        batch.first.writes[1].key = try RecordKey("b")
        batch.idempotency = ("batch", .zero)
        await #expect(throws: StoreError.self) { _ = try await site.one.writer.write(batch) }
        #expect(try site.one.json(stock, "b") == nil)
        #expect(try await site.one.add("a", -limit, "back")?.value == 0)
        try await site.sync()
    }

    @Test func `lets one batch increment a key several times`() async throws {
        let site = try await MergeSite()
        var batch = WriteRequest(
            scope: stock,
            writes: try (1...180).map {
                Write(.increment(Int64($0)), try RecordKey("k/\($0 % 3)"))
            })
        batch.idempotency = ("batch", .zero)
        let receipts = try await site.one.writer.write(batch)
        // The last write is to k/0, which receives 3 + 6 + … + 180 = 5,490.
        #expect(receipts.map(\.value).last == 5490)
        #expect(try await site.one.writer.write(batch) == receipts)
        try await site.sync()
        #expect(try site.other.json(stock, "k/0") == #"{"value":5490}"#)
        #expect(try await site.other.writer.write(batch).compactMap(\.dot).count == 180)
        #expect(try site.other.json(stock, "k/0") == #"{"value":5490}"#)
        // 65 increments of one key are more than a cell can list, so the batch is refused.
        batch.first.writes = try (0...64).map { _ in Write(.increment(1), try RecordKey("k/0")) }
        batch.idempotency = ("many", .zero)
        let many = batch
        await #expect(throws: StoreError.self) { _ = try await site.one.writer.write(many) }
    }

    @Test(.enabled(if: runsSlowTests))
    func `accepts a large batch at a server that has restarted very often`() async throws {
        let site = try await MergeSite()
        let keys = try (0..<180).map { try RecordKey("k/\($0)") }
        // The server gets ten full cells, with increments from 640 earlier writer generations.
        for cellNumber in 1...10 {
            let generations = (1...CounterTuning.generationsMax).map {
                UInt64(cellNumber * 1000 + $0)
            }
            var writer = PeerWriter(site.one.reader.identity, generation: generations.last ?? 0)
            writer.policies = site.attacker.policies
            let entries = generations.map { generation in
                var entry = CounterCell.Entry(generation: WriterGeneration(generation))
                entry.count = 1
                entry.total = 1
                entry.recent = [Increment(id: generation, amount: 1)]
                return entry
            }
            let cell = CounterCell(entries).encoded
            let records = keys.map {
                Record(
                    kind: .put, stamp: HybridTime(1), key: $0, context: .empty, contentType: "",
                    body: cell)
            }
            #expect(try await site.one.receive(writer.message(stock, records)).stored == 180)
        }
        var batch = WriteRequest(scope: stock, writes: keys.map { Write(.increment(1), $0) })
        batch.idempotency = ("batch", .zero)
        #expect(try await site.one.writer.write(batch).last?.value == 641)
    }

    @Test func `refuses a record that is not a valid cell of its author`() async throws {
        let site = try await MergeSite()
        // In order: an empty, a truncated and an overlong body, a cell of another writer
        // generation, a deletion, a record with a causal context, and a record for a part of a key.
        let bad: [Record] = [
            try site.record([]), try site.record(site.cell(1).dropLast()),
            try site.record(site.cell(1) + [0]),
            try site.record(site.cell(1, generation: WriterGeneration(5))),
            try site.record([], kind: .delete),
            try site.record(site.cell(1), seen: [site.attacker.dot(1)]),
            Record(
                kind: .put, stamp: HybridTime(1), key: try RecordKey("a"), part: [1],
                context: .empty, contentType: "", body: site.cell(1)),
        ]
        for record in bad {
            let outcome = try await site.one.receive(site.attacker.message(stock, [record]))
            #expect(outcome.refusal == .wrongMerge && outcome.stored == 0)
        }
        let good = site.attacker.message(stock, [try site.record(site.cell(1))])
        #expect(try await site.one.receive(good).stored == 1)
    }

    @Test func `restores an increment hidden by a forged duplicate once the forger is revoked`()
        async throws
    {
        let site = try await MergeSite()
        _ = try await site.one.add("a", 40, "delivery")
        let request = RequestInfo.id(of: "delivery")
        let stolen = Increment(id: Increment.id(of: request, at: 0), amount: 40)
        // The forged cell lists the same increment with a total of 0, so deduplication subtracts
        // 40.
        let forged = site.attacker.message(stock, [try site.record(site.cell(0, [stolen]))])
        #expect(try await site.one.receive(forged).stored == 1)
        #expect(try site.one.json(stock, "a") == #"{"value":0}"#)
        for number in 0..<100 { _ = try await site.one.add("a", 1, "n\(number)") }
        let revocation = Revocation(
            of: site.attacker.author.node, created: 1, reason: "", cutoffs: [],
            key: site.mesh.revoke,
            mesh: site.mesh.root.meshID)
        _ = try await withCheckedThrowingContinuation { continuation in
            site.one.writer.revocations.add(revocation) { continuation.resume(with: $0) }
        }
        #expect(try site.one.json(stock, "a") == #"{"value":140}"#)
    }
}
