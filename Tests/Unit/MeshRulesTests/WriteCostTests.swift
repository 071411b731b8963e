// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshStore
import MeshTesting
import Testing

@testable import MeshRules

private func patch(_ text: String, _ key: String = "p") throws -> Write {
    Write(.patch(Array(text.utf8)), try RecordKey(key))
}

private func object(members: Int) -> String {
    "{" + (0..<members).map { "\"\($0)\":1" }.joined(separator: ",") + "}"
}

/// An object of this size, with the member `s`.
private func object(bytes: Int) -> String {
    "{\"s\":\"" + String(repeating: "a", count: bytes - 8) + "\"}"
}

extension Store {
    fileprivate func refusal(of request: WriteRequest) async -> WriteRefusal? {
        do {
            _ = try await writer.write(request)
            return nil
        } catch {
            if case .refused(let refusal) = error { return refusal }
            Issue.record(error)
            return nil
        }
    }

    fileprivate func refusal(of writes: [Write]) async -> WriteRefusal? {
        await refusal(of: WriteRequest(scope: cards, writes: writes))
    }

    /// What writes would cost. They are refused as unpaid.
    fileprivate func cost(of writes: [Write]) async -> WriteCost? {
        var request = WriteRequest(scope: cards, writes: writes)
        request.isPaid = { _ in false }
        guard case .unpaid(let cost)? = await refusal(of: request) else { return nil }
        return cost
    }
}

@Suite struct `The cost of a write` {
    @Test func `counts a field once for all the patches that leave it unchanged`() async throws {
        let store = try await MergeSite().one
        let field = object(members: 5500)
        try await store.put("{\"x\":\(field)}")
        let writes = Array(repeating: try patch(#"{"x":{"7":1}}"#), count: 1000)
        #expect(await store.cost(of: writes)?.mergedBytes == field.utf8.count + 1000 * 7)
        #expect(await store.refusal(of: writes) == nil)
    }

    @Test func `counts each level of a nested patch, also of a new field`() async throws {
        let store = try await MergeSite().one
        let cost = await store.cost(of: [try patch(#"{"x":{"y":{"z":{}}}}"#)])
        #expect(cost?.mergedBytes == 14 + 8 + 2)
    }

    @Test func `counts the records and bytes that a renewal repeats`() async throws {
        let store = try await MergeSite().one
        try await store.put(object(members: 300))
        var renewal = try patch("{}")
        renewal.ttlSeconds = 60
        let cost = await store.cost(of: [renewal])
        #expect(cost == WriteCost(recordsRead: 301, extraRecords: 299, extraBytes: 298))
        #expect(try store.reader.get(RecordKey("p"), in: cards)?.lifetime == nil)
    }

    @Test func `is only that of planning if the request is refused anyway`() async throws {
        let store = try await MergeSite().one
        let writes = [try patch(#"{"a":{},"b":1}"#), try patch("[]")]
        #expect(await store.cost(of: writes) == WriteCost(mergedBytes: 2))
    }

    @Test func `may include 4 MiB of merging, and not a byte more`() async throws {
        let store = try await MergeSite().one
        var writes: [Write] = []
        for key in 0..<128 {
            // With the patch's two bytes, each key takes 32 KiB.
            let text = "{\"x\":\(object(bytes: 32_766))}"
            _ = try await store.change(.patch(Array(text.utf8)), "k\(key)")
            writes.append(try patch(#"{"x":{}}"#, "k\(key)"))
        }
        #expect(await store.refusal(of: writes) == nil)
        writes[0] = try patch(#"{"x":{ },"new":1}"#, "k0")
        #expect(await store.refusal(of: writes)?.description.contains("split the batch") == true)
        #expect(try store.json(cards, "k0")?.contains("new") == false)
    }

    @Test func `may include 65,536 stored records, and not one more`() async throws {
        let store = try await MergeSite().one
        var writes: [Write] = []
        for key in 0..<128 {
            _ = try await store.change(.patch(Array(object(members: 511).utf8)), "k\(key)")
            writes.append(try patch("{}", "k\(key)"))
        }
        writes.append(try patch(#"{"0":null}"#))
        var request = WriteRequest(scope: cards, writes: writes)
        request.idempotency = ("first", .zero)
        #expect(await store.refusal(of: request) == nil)
        // The last patch has added a record, which must not keep a retry from its response.
        #expect(await store.refusal(of: request) == nil)
        #expect(await store.refusal(of: writes) == WriteCost.tooManyRecords)
    }

    @Test(arguments: [false, true])
    func `does not keep a retry from its response`(isKeyOnly: Bool) async throws {
        let store = try await MergeSite().one
        let writes = try (0..<130).map { try patch(#"{"a":1}"#, "k\($0)") }
        var request = WriteRequest(scope: cards, writes: writes, idempotency: ("first", .zero))
        if isKeyOnly { request.identifyByKeyAlone() }
        let first = try await store.writer.write(request)
        for key in 0..<128 {
            _ = try await store.change(.patch(Array(object(members: 511).utf8)), "k\(key)")
        }
        #expect(await store.refusal(of: writes) == WriteCost.tooManyRecords)
        let retry = try await store.writer.write(request)
        #expect(retry.map(\.isReplayed) == Array(repeating: true, count: 130))
        // Such a replay describes the keys as they are now.
        #expect((isKeyOnly ? retry[0].applied : retry) == first)
    }

    @Test func `ends the reading of a batch whose keys hold too much`() throws {
        let names = try (0..<1000).map { KeyName(scope: cards, key: try RecordKey("k\($0)")) }
        let author = PeerWriter(try TestMesh().identity("a"))
        let version = RecordVersion(
            dot: author.dot(1), id: .zero, record: try author.record("k", "1"), merge: .fields)
        let fields = Array(repeating: version, count: 513)
        var reads = ReadSet()
        reads.add(keysOfRequest: names)
        var count = 0
        reads.readBatches { step in
            count += step.count
            return Dictionary(uniqueKeysWithValues: step.map { ($0, fields) })
        }
        #expect(count == 128)
    }
}

@Suite struct `The budget of a transaction` {
    private var work = Workspace()
    private var budget = TransactionBudget()

    /// The key `wide` has 512 records, `small` has one, and no other key has been read.
    init() throws {
        let author = PeerWriter(try TestMesh().identity("a"))
        let version = RecordVersion(
            dot: author.dot(1), id: .zero, record: try author.record("k", "1"), merge: .fields)
        var loaded = ReadResults()
        for (key, count) in [("wide", 512), ("small", 1)] {
            let name = KeyName(scope: cards, key: try RecordKey(key))
            loaded.keys[name] = Array(repeating: version, count: count)
        }
        work.load(loaded)
    }

    private mutating func postponement(of write: Write, times: Int = 1) -> Int? {
        let request = WriteRequest(scope: cards, writes: Array(repeating: write, count: times))
        return budget.postponement(of: request.parts, in: work)
    }

    @Test mutating func `postpones costly requests once it is spent, and no cheap one`() throws {
        let costly = Write(.delete, try RecordKey("wide"))
        let cheap = try patch(#"{"a":{"b":1}}"#, "small")
        let results = [
            postponement(of: costly, times: 64), postponement(of: costly, times: 64),
            postponement(of: costly), postponement(of: cheap),
        ]
        #expect(results == [nil, nil, 64, nil])
    }

    @Test mutating func `runs the first request whatever it costs`() throws {
        let unread = try patch("{}", "unread")
        let results = [
            postponement(of: unread, times: 1000), postponement(of: unread, times: 1000),
        ]
        #expect(results == [nil, 4000])
    }

    @Test mutating func `counts the levels of a patch, but no brace in a string`() throws {
        _ = postponement(of: Write(.delete, try RecordKey("wide")), times: 128)
        let flat = postponement(of: try patch(#"{"a":"\"{{{"}"#, "wide"))
        let deep = postponement(of: try patch(#"{"}}":{"b":{}}}"#, "wide"))
        #expect([flat, deep] == [192, 448])
    }
}

@Suite struct `A patch target` {
    private static let values: [String] = [
        "1", "[1]", "{}", #"{"a":1}"#, #"{"a":2}"#, #"{"a":null}"#, #"{"b":null}"#, #"{"a":{}}"#,
        #"{"a":{"b":1}}"#, #"{"a":{"b":null}}"#, #"{"a":{"b":{}},"c":1}"#,
    ]

    @Test func `finds a change exactly if the merge makes one`() {
        let values: [[UInt8]] = Self.values.map { Array($0.utf8) }
        for value in values {
            for change in values {
                var target = PatchTarget(value)
                var byteCount = 0
                let isChanged = target.isChanged(by: change, parsing: &byteCount)
                #expect(isChanged == (FieldObject.merge(change, into: value) != value))
            }
        }
    }
}
