// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import MeshHTTPServer

/// Tests the parsers of `If-Match` and `If-None-Match` (`TagList`) and of `Accept` (RFC 9110).
@Suite struct `Header parsing` {
    @Test(arguments: [
        ("\"a\"", ["a"]), ("W/\"a\"", ["a"]), (" \"a\" , W/\"b\",\"c,d\"", ["a", "b", "c,d"]),
        ("bare", ["bare"]), ("\"\"", [""]), ("", []), (" ", []), (",", []),
    ])
    func `reads lists of weak and strong entity tags`(field: String, tags: [String]) {
        guard case .tags(let found) = TagList(field) else {
            Issue.record("'\(field)' was not parsed")
            return
        }
        #expect(found.map { String($0.text) } == tags)
    }

    @Test func `treats an asterisk as matching any entity tag`() {
        #expect(TagList("*") == .any && TagList(" * ") == .any)
        #expect(TagList("*")?.contains("x") == true)
    }

    @Test(arguments: ["\"a", "\"a\"b", "a\"", "*, \"a\"", "\"a\", *", "×"])
    func `rejects a malformed list of entity tags`(field: String) {
        #expect(TagList(field) == nil)
    }

    @Test(arguments: [
        ("application/x-ndjson", true), ("text/html, application/x-ndjson;q=0.5", true),
        ("Application/X-NDJSON ; q=1", true), ("application/x-ndjson;q=0", false),
        ("application/x-ndjson; q=0.000", false), ("application/x-ndjson2", false),
        ("*/*", false), ("", false),
    ])
    func `finds a media type listed with a nonzero weight`(field: String, isNamed: Bool) {
        #expect(Accept.includes("application/x-ndjson", in: field) == isNamed)
    }
}
