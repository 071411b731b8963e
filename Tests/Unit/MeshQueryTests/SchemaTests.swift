// SPDX-License-Identifier: Apache-2.0

import MeshQuery
import Testing

/// Queries and schemas take ECMA-262 patterns, which are translated to RE2 to match in linear time.
@Suite struct `A regular expression` {
    @Test(arguments: [
        ("blue", "dark blue", true), ("^blue", "dark blue", false), ("^b.*e$", "blue", true),
        ("^b.*e$", "blues", false), ("[A-Z]{2,3}-\\d+$", "no AB-17", true),
        ("^[A-Z]{2,3}-\\d+$", "ABCD-17", false), ("^a?b+$", "bbb", true), ("^a?b+$", "a", false),
        ("[^0-9]", "12", false), ("[^0-9]", "1a", true), ("^.{3}$", "äöü", true), ("^$", "", true),
        ("", "x", true), ("^[]a]+$", "]a]", true), ("\\.", "a.b", true), ("^x{0}y$", "y", true),
        ("^a{2,}$", "aaaa", true), ("^a{2,}$", "a", false), ("ab$", "abab", true),
        ("^[!-\\/]$", "#", true), ("^[!-\\/]$", "0", false), ("^[!-\\/]$", "\\", false),
        ("^(ab|c)+$", "abcab", true), ("^\\p{Letter}\\u00e9$", "łé", true), ("a$", "a\n", false),
        ("^\\ud83d\\ude00$", "😀", true), ("\\B", "aéa", false), ("^[\\w-.]+$", "a-b.c", true),
        // These are not valid ECMA-262, but version 0.1.0 accepted them.
        ("^[][]$", "[", true), ("^[\\.-+]$", "-", true), ("^a{2", "aa", true),
        ("\\ \\é", " é", true),
    ]) func `matches as in ECMA-262`(expression: String, text: String, isMatch: Bool) throws {
        #expect(try Pattern(expression).isFound(in: text) == isMatch)
    }

    @Test(arguments: [
        "(a", "a)", "*a", "a{", "a{3,2}", "[a", "[z-a]", "a\\", "(a)\\1", "a{99999}", "(?=a)",
        "(?<=a)b", "(a{100}){100}", "\\p{Nothing}", "\\u{110000}", "\\pL", "\\p{L}{1000}",
    ])
    func `that is malformed, too large or needs backtracking is rejected`(expression: String) {
        #expect(throws: QueryError.self) { try Pattern(expression) }
    }

    @Test func `does not suffer from catastrophic backtracking`() throws {
        let long = String(repeating: "a", count: 20_000)
        #expect(try !Pattern("^a*a*a*a*a*a*a*a*b$").isFound(in: long))
    }
}

/// A namespace may have a JSON Schema that written values must match. `menu` describes a menu item.
@Suite struct `A schema` {
    private let menu = """
        {"$schema":"https://json-schema.org/draft/2020-12/schema","type":"object",
         "required":["name","cents"],"properties":{"name":{"type":"string","minLength":1,"maxLength":20},
         "cents":{"type":"integer","minimum":0,"exclusiveMaximum":100000},"kind":{"enum":["soup","salad"]},
         "sizes":{"type":"array","maxItems":2,"items":{"type":"object","properties":{"code":{"pattern":"^[A-Z]+$"}}}}}}
        """

    @Test(
        arguments: [
            (#"{"name":"Leek","cents":450,"of":"1950"}"#, nil),
            (#"{"name":"Leek"}"#, "cents is missing"),
            (#"{"name":7,"cents":1}"#, "name is number, not string"),
            (#"{"name":"","cents":1}"#, "name has 0 characters, outside the allowed range"),
            (#"{"name":"x","cents":1.5}"#, "cents is number, not integer"),
            (#"{"name":"x","cents":-1}"#, "cents is -1, below the allowed range"),
            (#"{"name":"x","cents":100000}"#, "cents is 100000, above the allowed range"),
            (
                #"{"name":"x","cents":1,"kind":"coat"}"#,
                #"kind is "coat", not one of "soup", "salad""#
            ),
            (
                #"{"name":"x","cents":1,"sizes":[{"code":"M"},{"code":"m"}]}"#,
                "sizes[1].code does not match ^[A-Z]+$"
            ),
            (
                #"{"name":"x","cents":1,"sizes":[{},{},{}]}"#,
                "sizes has 3 elements, outside the allowed range"
            ),
            ("[]", "the value is an array, not object"), ("7", "the value is number, not object"),
        ] as [(String, String?)])
    func `rejects an invalid value and names the failing field`(value: String, reason: String?)
        throws
    {
        let schema = try ValueSchema(decoding: Array(menu.utf8))
        do throws(ValueSchema.Violation) {
            try schema.check(Array(value.utf8))
            #expect(reason == nil)
        } catch { #expect(error.description == reason) }
    }

    @Test(arguments: [#""$schema":"https://shop.example/dialect""#, #""$id":7"#])
    func `stays in force if an earlier version stored it`(identifier: String) throws {
        let document = Array(#"{\#(identifier),"type":"integer"}"#.utf8)
        #expect(throws: QueryError.self) { try ValueSchema(decoding: document) }
        let schema = try ValueSchema(stored: document)
        try schema.check(Array("1".utf8))
        #expect(throws: ValueSchema.Violation.self) { try schema.check(Array("1.5".utf8)) }
    }

    @Test func `applies inclusive and exclusive bounds independently`() throws {
        let schema = try ValueSchema(decoding: Array(#"{"minimum":5,"exclusiveMinimum":3}"#.utf8))
        try schema.check(Array("5".utf8))
        #expect(throws: ValueSchema.Violation.self) { try schema.check(Array("4".utf8)) }
    }

    @Test(arguments: [
        (#"{"anyOf":[]}"#, "anyOf must not be empty"), (#"{"type":"money"}"#, "unknown type"),
        (#"{"properties":{"a":{"pattern":"(a"}}}"#, "at /properties/a: '(a': missing ')'"),
        ("[]", "must be an object or a boolean"), (#"{"minItems":-1}"#, "non-negative"),
        (#"{"multipleOf":0}"#, "positive"),
    ]) func `that is invalid is rejected with a reason`(text: String, reason: String) {
        #expect { try ValueSchema(decoding: Array(text.utf8)) } throws: {
            "\($0)".contains(reason)
        }
    }
}

@Suite struct `The type that a schema gives a member` {
    @Test(arguments: [
        (#"{"properties":{"stop_id":{"type":["integer","null"]}}}"#, true),
        (#"{"allOf":[{"properties":{"stop_id":{"enum":[1,2]}}}]}"#, true),
        (
            ##"{"properties":{"stop_id":{"$ref":"#/$defs/n"}},"$defs":{"n":{"type":"number"}}}"##,
            true
        ),
        (#"{"patternProperties":{"_id$":{"type":"number"}}}"#, true),
        (#"{"additionalProperties":{"type":"number"}}"#, true),
        (#"{"properties":{"stop_id":{}},"additionalProperties":{"type":"number"}}"#, false),
        (#"{"properties":{"stop":{"properties":{"stop_id":{"type":"number"}}}}}"#, false),
    ])
    func `is found through references and combinations`(schema: String, isNumber: Bool) throws {
        #expect(try ValueSchema(decoding: Array(schema.utf8)).declaresNumber("stop_id") == isNumber)
    }
}
