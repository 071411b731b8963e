// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import Testing

/// Tests which messages a source's `filter` accepts, and which fields identify their records.
/// 9007199254740993 is 2^53 + 1, which a comparison as Double would confuse with 2^53.
@Suite struct SelectionTests {
    private func mapping(_ options: String) throws -> Mapping {
        let source = "type: mqtt, url: 'mqtt://a', topic: '#', namespace: prices, \(options)"
        return try settings("sources: {in: {\(source)}}").sources[0].mapping
    }

    @Test(arguments: [
        ("{n: 9007199254740993}", true), ("{n: 9007199254740992}", false), ("{code: 007}", true),
        ("{n: '9007199254740993'}", false), ("{on: True}", true), ("{on: 'true'}", false),
        ("{none: null}", true), ("{absent: {$exists: true}}", false), ("{tags: b}", true),
        ("{lines: {$elemMatch: {a: 1, b: 2}}}", false), ("{lines.a: 1, lines.b: 2}", true),
        ("{$or: [{on: false}, {code: {$regex: '^0+7'}}]}", true), ("{code: {$gt: '01'}}", false),
    ])
    func `a filter matches like a query`(selector: String, matches: Bool) throws {
        let row = """
            {"n":9007199254740993,"code":"007","on":true,"none":null,"tags":["a","b"],
             "lines":[{"a":1},{"b":2}]}
            """
        #expect(try mapping("key: a, filter: \(selector)").admits(row: Array(row.utf8)) == matches)
    }

    @Test(arguments: [
        "filter: 'op = d'", "filter: {op}", "filter: {op: [c, u]}", "filter: {op: {$like: a}}",
        "filter: {_key: a}", "delete_when: {}", "value: 'lines[].sku'",
        "operation: increment, amount: 1, empty: delete",
    ])
    func `an invalid filter or value setting is rejected`(option: String) {
        #expect(throws: BridgeError.self) { try mapping("key: a, \(option)") }
    }

    @Test func `a deletion needs only the fields that give the record's site and key`() throws {
        let rows = try mapping(#"key: '{json."a.b"}', site: '{json.shop.id}', filter: {on: true}"#)
        #expect(rows.addressFields == ["a.b", "shop"])
        #expect(rows.conditionFields == ["on"])
        let write = try rows.deletion(row: Array(#"{"a.b":7,"shop":{"id":"s1"}}"#.utf8), topic: "")
        #expect(write == MappedWrite(namespace: "prices", site: "s1", key: "7", effect: .delete))
    }

    /// A CloudEvent in binary mode has its attributes in headers, with a broker-specific prefix.
    @Test(arguments: ["", "ce-", "ce_", "cloudevents_", "cloudevents:"])
    func `a binary event is identified by source and id, and keeps its key`(prefix: String) throws {
        func write(from source: String, position: String) throws -> MappedWrite? {
            var message = Message(topic: "a", body: Array("1".utf8))
            message.id = position
            for (name, value) in ["specversion": "1.0", "id": "1", "type": "t", "source": source] {
                message.headers[prefix + name] = value
            }
            return try mapping("key: '{id}'").write(for: message, ownSource: "own")
        }
        let first = try write(from: "a", position: "5")
        // `{id}` in the key stays the broker's message ID. The event's own `source` and `id` form
        // `messageID`, which detects duplicates. An event from this mesh is skipped.
        #expect(first?.key == "5")
        #expect(try write(from: "a", position: "6")?.messageID == first?.messageID)
        #expect(try write(from: "b", position: "5")?.messageID != first?.messageID)
        #expect(try write(from: "own", position: "5") == nil)
    }
}
