// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// A namespace with the merge kind `fields` versions each top-level field of a JSON object
/// separately. Two servers edit the object under the key `p` in the scope `cards`, and exchange
/// records only in `sync`. A write's `dot` identifies its new record, and is nil if it wrote none.
@Suite struct `A namespace of fields` {
    @Test(arguments: StoreKind.allCases)
    func `merges concurrent changes to different fields`(kind: StoreKind) async throws {
        let site = try await MergeSite(kind)
        try await site.one.put(#"{"name":"Shirt","price":{"eur":10,"usd":12},"old":1}"#)
        try await site.sync()
        try await site.one.patch(#"{"price":{"eur":9},"old":null}"#)
        try await site.other.patch(#"{"colour":"red"}"#)
        try await site.sync()
        let wanted = #"{"colour":"red","name":"Shirt","price":{"eur":9,"usd":12}}"#
        for store in [site.one, site.other] {
            #expect(try store.json(cards) == wanted)
            #expect(try store.reader.get(RecordKey("p"), in: cards)?.versions.count == 1)
        }
    }

    @Test func `keeps concurrent values of one field as siblings until it is written again`()
        async throws
    {
        let site = try await MergeSite()
        try await site.one.put(#"{"a":1,"b":1}"#)
        try await site.sync()
        try await site.one.patch(#"{"a":2}"#)
        try await site.other.patch(#"{"a":3}"#)
        try await site.sync()
        let state = try #require(try site.one.reader.get(RecordKey("p"), in: cards))
        #expect(state.versions.count == 2)
        #expect(state.versions[1].record.part == Array("a".utf8))
        let shown = try #require(try site.one.json(cards))
        let winner = try #require(["2", "3"].first { shown == "{\"a\":\($0),\"b\":1}" })
        // Writing the winning value resolves the conflict too.
        try await site.other.patch("{\"a\":\(winner)}")
        try await site.sync()
        #expect(try site.one.reader.get(RecordKey("p"), in: cards)?.versions.count == 1)
    }

    @Test func `keeps a field that was written concurrently with a deletion`() async throws {
        let site = try await MergeSite()
        try await site.one.put(#"{"a":1,"b":2}"#)
        try await site.sync()
        _ = try await site.one.change(.delete)
        try await site.other.patch(#"{"c":3}"#)
        #expect(try site.one.json(cards) == nil)
        try await site.sync()
        #expect(try site.one.json(cards) == #"{"c":3}"#)
        #expect(try site.other.json(cards) == #"{"c":3}"#)
        _ = try await site.other.change(.delete)
        try await site.sync()
        #expect(try site.one.json(cards) == nil)
        // The deleted fields do not return with the next object.
        try await site.one.put(#"{"d":4}"#)
        try await site.sync()
        #expect(try site.other.json(cards) == #"{"d":4}"#)
    }

    @Test func `keeps a field that arrives after a patch`() async throws {
        let site = try await MergeSite()
        func writer(_ name: String) throws -> PeerWriter {
            var writer = PeerWriter(site.mesh.identity(name))
            writer.policies = site.attacker.policies
            try site.one.reader.certificates.add(writer.identity.certificate)
            return writer
        }
        func record(_ field: String, _ body: String?, seen: [Dot] = []) throws -> Record {
            Record(
                kind: body == nil ? .delete : .put, stamp: HybridTime(1), key: try RecordKey("p"),
                part: Array(field.utf8), context: Context(seen), contentType: "",
                body: Array((body ?? "").utf8))
        }
        let (first, second, third) = (try writer("a"), try writer("b"), try writer("c"))
        let creation = first.message(cards, [try record("", ""), try record("d", "1")])
        let change = second.message(
            cards, [try record("b", "2"), try record("d", "2", seen: [first.dot(2)])])
        let removal = third.message(cards, [try record("d", nil, seen: [second.dot(2)])])
        // The change waits for the creation, but its header lets the removal in.
        #expect(try await site.one.receive(change).stored == 0)
        #expect(try await site.one.receive(removal).stored == 1)
        try await site.one.patch(#"{"a":3}"#)
        for message in [creation, change] { _ = try await site.one.receive(message) }
        #expect(try site.one.json(cards) == #"{"a":3,"b":2}"#)
    }

    @Test func `replaces a hidden value when a patch creates the object`() async throws {
        let site = try await MergeSite()
        try await site.one.put(#"{"f":1}"#)
        try await site.sync()
        try await site.other.patch(#"{"f":2}"#)
        _ = try await site.one.change(.delete)
        let removal = Record(
            kind: .delete, stamp: HybridTime(.max >> 1), key: try RecordKey("p"),
            part: Array("f".utf8), context: .empty, contentType: "", body: [])
        _ = try await site.one.receive(site.attacker.message(cards, [removal]))
        try await site.sync()
        #expect(try site.one.json(cards) == nil)
        try await site.one.patch(#"{"a":1}"#)
        let name = KeyName(scope: cards, key: try RecordKey("p"))
        let live = try site.one.reader.read { try $0.versions(of: name) }
        #expect(live.map(\.version.record.part).sorted { $0.count < $1.count } == [[], [97]])
    }

    @Test func `stores an empty object, and removes the fields that a put omits`()
        async throws
    {
        let site = try await MergeSite()
        try await site.one.put("{}")
        #expect(try site.one.json(cards) == "{}")
        try await site.one.patch(#"{"a":{"x":null,"y":1}}"#)
        try await site.one.put(#"{"b":null}"#)
        try await site.sync()
        #expect(try site.other.json(cards) == #"{"b":null}"#)
        try await site.other.patch(#"{"b":null}"#)
        #expect(try site.other.json(cards) == "{}")
        #expect(try await site.other.change(.patch(Array("{}".utf8)))?.dot == nil)
    }

    @Test(arguments: [
        "", "[]", "1", "null", #"{"a":1"#, #"{"a":1,"a":2}"#, #"{"":1}"#, #"{"a":1e999}"#,
    ])
    func `refuses anything but a JSON object with valid field names`(text: String) async throws {
        let site = try await MergeSite()
        await #expect(throws: StoreError.self) { try await site.one.put(text) }
        await #expect(throws: StoreError.self) { try await site.one.patch(text) }
        #expect(try site.one.json(cards) == nil)
    }

    @Test func `has a limit of fields, removed ones included`() async throws {
        let site = try await MergeSite()
        // Four patches of 128 fields reach the limit of 512, so one more field is refused.
        for page in 0..<5 {
            let names = (0..<(page < 4 ? 128 : 1)).map { "\"f\(page * 128 + $0)\":1" }
            if page < 4 {
                try await site.one.patch("{\(names.joined(separator: ","))}")
            } else {
                await #expect(throws: StoreError.self) {
                    try await site.one.patch("{\(names.joined(separator: ","))}")
                }
            }
        }
        // Removing or changing fields is still allowed.
        try await site.one.patch(#"{"f1":null,"f2":2,"unknown":null}"#)
        try await site.one.put(#"{"f3":3}"#)
        #expect(try site.one.json(cards) == #"{"f3":3}"#)
    }

    @Test func `refuses a patch whose result would exceed the record size limit`() async throws {
        let site = try await MergeSite()
        let long = String(repeating: "x", count: 30_000)
        try await site.one.patch("{\"a\":{\"k1\":\"\(long)\"}}")
        try await site.one.patch("{\"a\":{\"k2\":\"\(long)\"}}")
        await #expect(throws: StoreError.self) {
            try await site.one.patch("{\"a\":{\"k3\":\"\(long)\"}}")
        }
        await #expect(throws: StoreError.self) { try await site.one.patch("{\"b\":\"\(long)\"}") }
        let lines = String(repeating: "\\n", count: 30_000)
        try await site.one.put("{\"a\":{\"\(lines)\":1}}")
        try await site.sync()
        #expect(try site.other.json(cards) == site.one.json(cards))
    }

    @Test func `leaves an empty object when the last field is removed`() async throws {
        let site = try await MergeSite()
        try await site.one.put(#"{"a":1}"#)
        try await site.sync()
        _ = try await site.one.change(.delete)
        try await site.other.patch(#"{"c":3}"#)
        try await site.sync()
        try await site.one.patch(#"{"c":null}"#)
        try await site.sync()
        #expect(try site.one.json(cards) == "{}")
        #expect(try site.other.json(cards) == "{}")
    }

    @Test func `writes no record for a patch that changes nothing`() async throws {
        let site = try await MergeSite()
        try await site.one.put(#"{"a": {"x": 1}, "b":2}"#)
        for patch in [#"{"a":{"x":1}}"#, #"{"a":{}}"#, #"{"b":2,"c":null}"#, "{}"] {
            #expect(try await site.one.change(.patch(Array(patch.utf8)))?.dot == nil)
        }
        try await site.other.put(#"{"other":1}"#)
        try await site.sync()
        let state = try #require(try site.one.reader.get(RecordKey("p"), in: cards))
        #expect(state.versions.count == 1)
        // Patching a number with an empty object replaces it with an object.
        #expect(try await site.one.change(.patch(Array(#"{"b":{}}"#.utf8)))?.dot != nil)
        #expect(try site.one.json(cards)?.contains(#""b":{}"#) == true)
    }

    @Test func `applies the writes of a batch in order`() async throws {
        let site = try await MergeSite()
        let key = try RecordKey("p")
        let writes = [
            #"{"a":{"x":1}}"#, #"{"a":{"y":2}}"#, #"{"b":1}"#, #"{"b":null}"#,
        ].map { Write(.patch(Array($0.utf8)), key) }
        _ = try await site.one.writer.write(WriteRequest(scope: cards, writes: writes))
        #expect(try site.one.json(cards) == #"{"a":{"x":1,"y":2}}"#)
        try await site.sync()
        #expect(try site.other.json(cards) == #"{"a":{"x":1,"y":2}}"#)
        let many = (0..<500).map { Write(.patch(Array("{\"n\":\($0)}".utf8)), key) }
        _ = try await site.one.writer.write(WriteRequest(scope: cards, writes: many))
        try await site.sync()
    }

    @Test func `refuses a peer's field records that would make the object invalid`() async throws {
        let site = try await MergeSite()
        // `part` is the field's name in UTF-8: 97 is "a", 98 is "b", and 0xff is invalid. An empty
        // name stands for the object itself, whose record must have an empty body.
        func record(_ part: [UInt8], _ body: String, _ kind: Record.Kind = .put) throws -> Record {
            Record(
                kind: kind, stamp: HybridTime(1), key: try RecordKey("p"), part: part,
                context: .empty, contentType: "", body: Array(body.utf8))
        }
        let deep = String(repeating: "[", count: 32) + String(repeating: "]", count: 32)
        for bad in [
            try record([], "{}"), try record([0xff], "1"), try record([97], ""),
            try record([97], "1,\"b\":2"), try record([97], deep),
        ] {
            let outcome = try await site.one.receive(site.attacker.message(cards, [bad]))
            #expect(outcome.refusal == .wrongMerge && outcome.stored == 0)
        }
        let good = site.attacker.message(
            cards, [try record([], ""), try record([97], "[1]"), try record([98], "", .delete)])
        #expect(try await site.one.receive(good).stored == 3)
        #expect(try site.one.json(cards) == #"{"a":[1]}"#)
    }
}
