// SPDX-License-Identifier: Apache-2.0

import MeshCore
import Testing

@Suite struct `A key` {
    @Test(arguments: ["a", "a/b", "menü/1", "2013/1/1/UA/1545/EWR/515"])
    func `is a path of components`(text: String) throws {
        #expect(try RecordKey(text).description == text)
    }

    @Test(arguments: [
        ("", KeyError.empty), ("a//b", .emptyComponent), ("/a", .emptyComponent),
        ("a/", .emptyComponent), ("a/../b", .dotComponent), (".", .dotComponent),
        ("a\0b", .containsNUL), (String(repeating: "x", count: 513), .tooLong(513)),
        (String(repeating: "a/", count: 16) + "a", .tooManyComponents(17)),
    ])
    func `is refused when ambiguous or over a limit`(text: String, error: KeyError) {
        #expect(throws: error) { try RecordKey(text) }
    }

    @Test func `refuses bytes that are not UTF-8`() {
        #expect(throws: KeyError.invalidUTF8) { try RecordKey(validating: [0xff, 0xfe]) }
    }

    @Test func `is compared as bytes and not as text`() throws {
        // The letter é in one scalar and in two: equal as Swift strings, different as keys.
        #expect(try RecordKey("\u{e9}") != RecordKey("e\u{301}"))
    }
}

@Suite struct `A scope` {
    @Test(arguments: ["menu@all", "orders@site/s12", "_mesh@all", "promo@group/north"])
    func `round-trips through text`(text: String) {
        #expect(Scope(text)?.description == text)
    }

    @Test(arguments: [
        "menu", "@all", "menu@", "menu@site/", "Menu@all", "menu@site/a/b", "menu@all/x",
    ])
    func `is refused when malformed`(text: String) { #expect(Scope(text) == nil) }
}
