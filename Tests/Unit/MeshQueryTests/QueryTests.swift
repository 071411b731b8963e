// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshQuery
import Testing

/// Queries arrive as JSON selectors (CouchDB's Mango) or as URL filters (PostgREST). These tests
/// cover parsing and validation only, without an index.
@Suite struct `A query` {
    private func read(_ json: String) throws -> Query {
        try QueryReader.query(Array(json.utf8), of: "products", at: "s1")
    }

    private func path(_ text: String) throws -> FieldPath { try #require(FieldPath(text)) }

    @Test func `parses to the same condition from JSON and from a URL`() throws {
        let body = try read(
            #"{"selector":{"price":{"$lt":4000},"kind":{"$in":["jeans","shirt"]}}}"#)
        let number: (FieldPath) -> IndexDefinition.Kind? = { _ in .number }
        let text: (FieldPath) -> IndexDefinition.Kind? = { _ in .text }
        #expect(
            try body.condition
                == .all([
                    FilterReader.condition("price", "lt.4000", kind: number),
                    FilterReader.condition("kind", "in.(jeans,shirt)", kind: text),
                ]))
        #expect(
            try FilterReader.condition("sku", "eq.4711") { _ in nil }
                == .field(path("sku"), .among([.integer(4711), .text("4711")])))
        #expect(
            try FilterReader.orders("price.desc,name")
                == [.init(path("price"), descends: true), .init(path("name"))])
    }

    @Test func `applies all conditions of $elemMatch to the same element`() throws {
        let query = try read(
            #"{"selector":{"variants":{"$elemMatch":{"colour":"blue","size":"M"}}}}"#)
        #expect(
            try query.condition
                == .element(
                    ["variants"],
                    .all([
                        .field(path("colour"), .equals(.text("blue"))),
                        .field(path("size"), .equals(.text("M"))),
                    ])))
        let expected = try Set([path("variants[].colour"), path("variants[].size")])
        #expect(query.condition.paths == expected)
    }

    @Test(arguments: [
        (#"{"selector":{"price":{"$near":1}}}"#, "unknown operator '$near'"),
        (#"{"selector":{"a..b":1}}"#, "'a..b' is not a valid field path"),
        (#"{"selectr":{}}"#, "unknown member 'selectr'"),
        (#"{"sort":["sizes[]"]}"#, "several values"),
        (#"{"limit":0}"#, "limit must be 1 to 1000"),
        (#"{"page":"x"}"#, "not a valid page token"),
        (#"{"selector":{"a":[1]}}"#, "compared only with"),
        (#"{"join":{"namespace":"stock","key":"sku"}}"#, "not a key template such as {sku}"),
    ]) func `that is invalid is rejected with a reason`(json: String, reason: String) {
        #expect { try read(json) } throws: { "\($0)".contains(reason) }
    }

    @Test func `that is nested too deeply is rejected`() {
        let deep =
            String(repeating: "{\"$not\":", count: 20) + "{}" + String(repeating: "}", count: 20)
        #expect { try read("{\"selector\":\(deep)}") } throws: { "\($0)".contains("too deep") }
    }

    @Test func `names the fields that lack an index`() throws {
        let query = try read(#"{"selector":{"price":1,"kind":"a"},"sort":["name"],"text":"x"}"#)
        let definition = try IndexDefinition(decoding: Array(#"{"fields":["price:number"]}"#.utf8))
        let expected = try [path("kind"), path("name")]
        #expect {
            try query.check { _ in definition }
        } throws: { error in
            let missing = error as? Query.Missing
            return missing?.fields == expected && missing?.needsText == true
        }
    }
}

/// An index definition lists the fields to extract from each JSON record. `v[].c` is the member `c`
/// of each element of the list `v`, and a suffix such as `:number` converts the value.
@Suite struct `Field extraction` {
    @Test func `returns the indexed fields, list elements and text of a value`() throws {
        let definition = try IndexDefinition(
            decoding: Array(
                #"{"fields":["price:number","size.width","v[].c","v[].n:text","tags[]"],"text":["name"]}"#
                    .utf8))
        #expect(try IndexDefinition(decoding: definition.encoded) == definition)
        let value =
            #"{"name":"Tomaten","price":"4.5","size":{"width":7,"x":[1]},"v":[{"c":"r","n":1},{"n":2,"z":{}}],"tags":["a",true]}"#
        let extract = FieldExtractor(definition).extract(Array(value.utf8))
        // The first field is always the built-in `_value`, which this object lacks.
        #expect(extract.fields.map(\.value) == [.null, .number(4.5), .integer(7)])
        #expect(
            extract.elements.map { $0.map { $0.map(\.value) } } == [
                [[.text("r"), .text("1")], [.null, .text("2")]], [[.text("a")], [.bool(true)]],
            ])
        #expect(extract.texts == ["Tomaten "])
        #expect(
            FieldExtractor(definition).extract(Array("17".utf8)).fields[0].value == .integer(17))
        let broken = FieldExtractor(definition).extract(Array("{\"price\":1".utf8))
        #expect(broken.fields.allSatisfy { $0.shape == .missing })
    }

    @Test(arguments: [
        #"{"fields":["a","a:text"]}"#, #"{"fields":["_key"]}"#, #"{"fields":["a[].b[].c"]}"#,
        #"{"field":[]}"#, #"{"fields":["a:date"]}"#, #"{"text":["a[]"]}"#, #"{"parts":"letters"}"#,
        "[]",
    ]) func `rejects an invalid index definition`(json: String) {
        #expect(throws: IndexDefinition.ParseError.self) {
            try IndexDefinition(decoding: Array(json.utf8))
        }
    }

    @Test func `projects a value onto the selected fields`() throws {
        let value = Array(#"{"name":"x","size":{"width":7,"depth":8},"list":[1]}"#.utf8)
        let paths = try ["size.width", "name", "none"].map { try #require(FieldPath($0)) }
        let projected = try #require(Projection.object(of: value, with: paths))
        #expect(String(decoding: projected, as: UTF8.self) == #"{"size.width":7,"name":"x"}"#)
    }
}
