// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshTesting
import Testing

@testable import MeshLink

/// A server caches the IP addresses at which a DNS name last worked. If dialling the name fails, it
/// tries those addresses, and reports the more informative of the two failures.
@Suite struct `The address cache` {
    private var cache = AddressCache()

    @Test mutating func `survives encoding and ignores the order of the addresses`() throws {
        cache.remember(["192.0.2.1:1", "[fe80::1%eth0]:1"], for: "centre.test:1")
        cache.remember(["[fe80::1%eth0]:1", "192.0.2.1:1"], for: "centre.test:1")
        #expect(cache.encoded == Array("centre.test:1 192.0.2.1:1 [fe80::1%eth0]:1\n".utf8))
        #expect(try AddressCache(decoding: cache.encoded) == cache)
        cache.remember(["192.0.2.2:1"], for: "centre.test:1")
        #expect(cache["centre.test:1"] == ["192.0.2.2:1"])
    }

    /// The cache evicts the oldest name, and keeps eight addresses for each name.
    @Test mutating func `is bounded`() throws {
        let answer = (1...20).compactMap { Address(host: "192.0.2.\($0)", port: 1) }
        let names = (0...AddressCache.namesMax).compactMap { Address(host: "n\($0)", port: 1) }
        for name in names { cache.remember(answer, for: name) }
        #expect(cache[names[0]].isEmpty && cache[names[1]] == Array(answer.prefix(8)))
        #expect(try AddressCache(decoding: cache.encoded) == cache)
    }

    @Test(arguments: ["a:1", "a:1 b:1", "a:1 192.0.2.1", " ", "\0\0\0", "a:1 192.0.2.1:1\nx"])
    func `refuses a corrupt text`(text: String) {
        #expect(throws: AddressCache.FormatError.self) {
            try AddressCache(decoding: Array(text.utf8))
        }
    }
}

@Suite struct `A failed dial` {
    /// The first attempt dials the name, and the fallback dials the cached addresses. The stage is
    /// the step that failed. It is conclusive if it shows that the name itself is wrong: the lookup
    /// fails permanently, or the name leads to a web server or leads a central server to itself.
    @Test func `reports the first attempt's stage only if that is conclusive`() {
        let cases: [(first: DialError.Stage, isCentral: Bool, isKept: Bool)] = [
            (.lookup(isTemporary: true), false, false), (.lookup(isTemporary: false), false, true),
            (.handshake(.webServer), false, true), (.handshake(nil), false, false),
            (.handshake(.selfConnect), false, false), (.handshake(.selfConnect), true, true),
        ]
        for (first, isCentral, isKept) in cases {
            let error = DialError("a", stage: first)
                .combined(withFallback: DialError("b"), at: ["192.0.2.1:1"], isCentral: isCentral)
            #expect(error.stage == (isKept ? first : .connection))
        }
    }

    @Test func `recognises a web server from as few bytes as possible`() {
        let cases: [(String, Bool?)] = [
            ("HTTP/1.1 302 Found", true), ("<!DOCTYPE HTML>", true), ("<HTML>", true), ("HTT", nil),
            ("", nil), ("SSH-2.0", false), ("MSH1", false),
        ]
        for (response, expected) in cases {
            #expect(WebServerDetection.isWebServer(Array(response.utf8)) == expected)
        }
    }
}
