// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

@Suite struct `A namespace of counters` {
    @Test(.enabled(if: runsSlowTests), arguments: StoreKind.allCases)
    func `adds up what two servers took while they were apart`(kind: StoreKind) async throws {
        let site = try await MergeSite(kind)
        #expect(try await site.one.add("a", 1000, "in")?.value == 1000)
        try await site.meet()
        for sale in 0..<100 {
            #expect(try await site.one.add("a", -1, "one \(sale)")?.value == 999 - Int64(sale))
            _ = try await site.other.add("a", -1, "other \(sale)")
        }
        try await site.meet()
        #expect(try site.one.shown(stock, "a") == #"{"value":800}"#)
        #expect(try site.other.shown(stock, "a") == #"{"value":800}"#)
        #expect(
            try site.one.get(RecordKey("a"), in: stock)?.etag
                == site.other.get(RecordKey("a"), in: stock)?.etag)
        #expect(try site.one.get(RecordKey("a"), in: stock)?.versions.count == 1)
    }

    @Test func `counts a retry once, here, at a neighbour, and where both took it`() async throws {
        let site = try await MergeSite()
        let first = try await site.one.add("a", -2, "sale")
        #expect(try await site.one.add("a", -2, "sale") == first)
        // The other has not heard of it.
        _ = try await site.other.add("a", -2, "sale")
        try await site.meet()
        #expect(try site.one.shown(stock, "a") == #"{"value":-2}"#)
        _ = try await site.one.add("a", -5, "next")
        try await site.meet()
        let again = try await site.other.add("a", -5, "next")
        #expect(again?.value == -7)
        #expect(try site.other.shown(stock, "a") == #"{"value":-7}"#)
        try await site.meet()
        #expect(try site.one.shown(stock, "a") == #"{"value":-7}"#)
    }

    @Test func `answers a retry at a neighbour long after, when no cell names it any more`()
        async throws
    {
        let site = try await MergeSite()
        for sale in 0..<200 {
            _ = try await site.one.add("a", -1, "sale \(sale)")
            if sale % 20 == 19 { try await site.meet() }
        }
        for sale in 0..<200 {
            #expect(try await site.other.add("a", -1, "sale \(sale)")?.value == -200)
        }
        await #expect(throws: StoreError.idempotencyMismatch) {
            _ = try await site.other.add("a", -2, "sale 0")
        }
        try await site.meet()
        #expect(try site.one.shown(stock, "a") == #"{"value":-200}"#)
    }

    @Test func `answers a conditional retry as the first time`() async throws {
        let site = try await MergeSite()
        let key = try RecordKey("a")
        var request = WriteRequest(
            scope: stock, writes: [Write(.increment(3), key, condition: .holdsNone)])
        request.idempotency = ("first", .zero)
        _ = try await site.one.write(request)
        try await site.meet()
        var restored = request
        restored.idempotency = ("first", .zero)
        #expect(try await site.one.write(restored).first?.value == 3)
        let other = request
        await #expect(throws: StoreError.self) {
            var second = other
            second.idempotency = ("second", .zero)
            _ = try await site.one.write(second)
        }
    }

    @Test func `that two servers filled together has a way back`() async throws {
        let site = try await MergeSite()
        let most = CounterSpecification.amountMax
        _ = try await site.one.add("a", most, "one")
        _ = try await site.other.add("a", most, "other")
        try await site.meet()
        #expect(try site.one.shown(stock, "a") == "{\"value\":\(most)}")
        await #expect(throws: StoreError.self) { _ = try await site.one.add("a", 1, "more") }
        #expect(try await site.one.add("a", -most, "back") != nil)
        #expect(try await site.one.add("a", -5, "and on")?.value == most - 5)
    }

    @Test func `takes nothing but increments with names, of amounts that fit`() async throws {
        let site = try await MergeSite()
        let most = CounterSpecification.amountMax
        let key = try RecordKey("a")
        for effect in [
            Write.Effect.put(contentType: "", body: [1]), .delete, .patch(Array("{}".utf8)),
        ] {
            await #expect(throws: StoreError.self) {
                _ = try await site.one.write(
                    WriteRequest(scope: stock, writes: [Write(effect, key)]))
            }
        }
        await #expect(throws: StoreError.unnamed(key)) {
            _ = try await site.one.write(
                WriteRequest(scope: stock, writes: [Write(.increment(1), key)]))
        }
        for amount in [0, most + 1, .min, .max] {
            await #expect(throws: StoreError.self) {
                _ = try await site.one.add("a", amount, "\(amount)")
            }
        }
        _ = try await site.one.add("a", most, "all")
        await #expect(throws: StoreError.self) { _ = try await site.one.add("a", 1, "more") }
        // What one batch adds counts together.
        var batch = WriteRequest(
            scope: stock, writes: [most, most].map { Write(.increment($0), key) })
        batch.first.writes[0].key = try RecordKey("b")
        batch.first.writes[1].key = try RecordKey("b")
        batch.idempotency = ("batch", .zero)
        await #expect(throws: StoreError.self) { _ = try await site.one.write(batch) }
        #expect(try site.one.shown(stock, "b") == nil)
        #expect(try await site.one.add("a", -most, "back")?.value == 0)
        try await site.meet()
    }

    @Test func `of one batch may add to a key several times`() async throws {
        let site = try await MergeSite()
        var batch = WriteRequest(
            scope: stock,
            writes: try (1...180).map {
                Write(.increment(Int64($0)), try RecordKey("k/\($0 % 3)"))
            })
        batch.idempotency = ("batch", .zero)
        let receipts = try await site.one.write(batch)
        #expect(receipts.map(\.value).last == 5490)
        #expect(try await site.one.write(batch) == receipts)
        try await site.meet()
        #expect(try site.other.shown(stock, "k/0") == #"{"value":5490}"#)
        #expect(try await site.other.write(batch).compactMap(\.dot).count == 180)
        #expect(try site.other.shown(stock, "k/0") == #"{"value":5490}"#)
        batch.first.writes = try (0...64).map { _ in Write(.increment(1), try RecordKey("k/0")) }
        batch.idempotency = ("many", .zero)
        let many = batch
        await #expect(throws: StoreError.self) { _ = try await site.one.write(many) }
    }

    @Test(.enabled(if: runsSlowTests))
    func `takes large batches also of a server that was started very often`() async throws {
        let site = try await MergeSite()
        let keys = try (0..<180).map { try RecordKey("k/\($0)") }
        // What it took in 640 earlier lives, each cell with as many as it grows to.
        for ten in 1...10 {
            let lives = (1...CounterTuning.livesMax).map { UInt64(ten * 1000 + $0) }
            var writer = PeerWriter(site.one.identity, life: lives.last ?? 0)
            writer.policies = site.liar.policies
            let entries = lives.map { life in
                var entry = CounterCell.Entry(life: Life(life))
                entry.count = 1
                entry.total = 1
                entry.recent = [Increment(name: life, amount: 1)]
                return entry
            }
            let cell = CounterCell(entries).encoded
            let records = keys.map {
                Record(
                    kind: .put, stamp: HybridTime(1), key: $0, context: .empty, contentType: "",
                    body: cell)
            }
            #expect(try await site.one.take(writer.message(stock, records)).stored == 180)
        }
        var batch = WriteRequest(scope: stock, writes: keys.map { Write(.increment(1), $0) })
        batch.idempotency = ("batch", .zero)
        #expect(try await site.one.write(batch).last?.value == 641)
    }

    @Test func `refuses what is no cell of its author`() async throws {
        let site = try await MergeSite()
        let bad: [Record] = [
            try site.record([]), try site.record(site.cell(1).dropLast()),
            try site.record(site.cell(1) + [0]), try site.record(site.cell(1, life: Life(5))),
            try site.record([], kind: .delete),
            try site.record(site.cell(1), seen: [site.liar.dot(1)]),
            Record(
                kind: .put, stamp: HybridTime(1), key: try RecordKey("a"), part: [1],
                context: .empty, contentType: "", body: site.cell(1)),
        ]
        for record in bad {
            let outcome = try await site.one.take(site.liar.message(stock, [record]))
            #expect(outcome.refusal == .wrongMerge && outcome.stored == 0)
        }
        let good = site.liar.message(stock, [try site.record(site.cell(1))])
        #expect(try await site.one.take(good).stored == 1)
    }

    @Test func `counts whole again what a liar had named as its own, once he is revoked`()
        async throws
    {
        let site = try await MergeSite()
        _ = try await site.one.add("a", 40, "delivery")
        let request = RequestName.name(of: "delivery")
        let stolen = Increment(name: Increment.name(of: request, at: 0), amount: 40)
        let lie = site.liar.message(stock, [try site.record(site.cell(0, [stolen]))])
        #expect(try await site.one.take(lie).stored == 1)
        #expect(try site.one.shown(stock, "a") == #"{"value":0}"#)
        for number in 0..<100 { _ = try await site.one.add("a", 1, "n\(number)") }
        let document = Revocation(
            of: site.liar.author.node, created: 1, reason: "", cuts: [], key: site.mesh.revoke,
            mesh: site.mesh.root.meshID)
        _ = try await withCheckedThrowingContinuation { continuation in
            site.one.revocations.add(document) { continuation.resume(with: $0) }
        }
        #expect(try site.one.shown(stock, "a") == #"{"value":140}"#)
    }
}
