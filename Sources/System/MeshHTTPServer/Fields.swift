// SPDX-License-Identifier: Apache-2.0

package import NIOHTTP1

/// The case-insensitive name of a header field.
package struct FieldName: Equatable, Sendable {
    package let text: String
    /// A case-insensitive FNV-1a hash, which decides nearly every comparison.
    private let digest: UInt32

    package init(_ text: String) {
        var text: String = text
        digest = text.withUTF8 { bytes in
            bytes.reduce(0x811c_9dc5 as UInt32) { ($0 ^ UInt32($1 | 0x20)) &* 0x0100_0193 }
        }
        self.text = text
    }

    package static func == (lhs: FieldName, rhs: FieldName) -> Bool {
        lhs.digest == rhs.digest
            && (lhs.text == rhs.text
                || (lhs.text.utf8.count == rhs.text.utf8.count && lhs.hasPrefix(rhs.text)))
    }

    /// Compares without regard to case.
    package func hasPrefix(_ prefix: String) -> Bool {
        func lower(_ byte: UInt8) -> UInt8 { byte &- UInt8(ascii: "A") < 26 ? byte | 0x20 : byte }
        return text.utf8.starts(with: prefix.utf8) { lower($0) == lower($1) }
    }

    fileprivate var filterBit: UInt64 { 1 << UInt64(digest >> 26) }

    package static let accept = FieldName("Accept")
    package static let acceptEncoding = FieldName("Accept-Encoding")
    package static let accessControlAllowCredentials = FieldName("Access-Control-Allow-Credentials")
    package static let accessControlAllowHeaders = FieldName("Access-Control-Allow-Headers")
    package static let accessControlAllowMethods = FieldName("Access-Control-Allow-Methods")
    package static let accessControlAllowOrigin = FieldName("Access-Control-Allow-Origin")
    package static let accessControlExposeHeaders = FieldName("Access-Control-Expose-Headers")
    package static let accessControlMaxAge = FieldName("Access-Control-Max-Age")
    package static let accessControlRequestMethod = FieldName("Access-Control-Request-Method")
    package static let acceptRanges = FieldName("Accept-Ranges")
    package static let allow = FieldName("Allow")
    package static let authorization = FieldName("Authorization")
    package static let cacheControl = FieldName("Cache-Control")
    package static let connection = FieldName("Connection")
    package static let contentDisposition = FieldName("Content-Disposition")
    package static let contentEncoding = FieldName("Content-Encoding")
    package static let contentLength = FieldName("Content-Length")
    package static let contentRange = FieldName("Content-Range")
    package static let contentSecurityPolicy = FieldName("Content-Security-Policy")
    package static let contentType = FieldName("Content-Type")
    package static let crossOriginResourcePolicy = FieldName("Cross-Origin-Resource-Policy")
    package static let cookie = FieldName("Cookie")
    package static let eTag = FieldName("ETag")
    package static let expect = FieldName("Expect")
    package static let host = FieldName("Host")
    package static let idempotencyKey = FieldName("Idempotency-Key")
    package static let ifMatch = FieldName("If-Match")
    package static let ifNoneMatch = FieldName("If-None-Match")
    package static let ifRange = FieldName("If-Range")
    package static let lastEventID = FieldName("Last-Event-ID")
    package static let location = FieldName("Location")
    package static let origin = FieldName("Origin")
    package static let prefer = FieldName("Prefer")
    package static let preferenceApplied = FieldName("Preference-Applied")
    package static let range = FieldName("Range")
    package static let retryAfter = FieldName("Retry-After")
    package static let secFetchSite = FieldName("Sec-Fetch-Site")
    package static let setCookie = FieldName("Set-Cookie")
    package static let transferEncoding = FieldName("Transfer-Encoding")
    package static let vary = FieldName("Vary")
    package static let wwwAuthenticate = FieldName("WWW-Authenticate")
    package static let acceptPatch = FieldName("Accept-Patch")
    package static let xContentTypeOptions = FieldName("X-Content-Type-Options")

    /// The headers that mark a request as forwarded by a proxy (RFC 7239 and its predecessors).
    package static let proxyHeaders = [
        "Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-IP", "Via",
    ].map { FieldName($0) }
}

/// The header fields of a request or a response.
package struct Fields: Sendable, ExpressibleByDictionaryLiteral {
    package private(set) var entries: [(name: FieldName, value: String)] = []
    /// A Bloom filter of the names, because most lookups are for a field that is absent.
    private var filter: UInt64 = 0

    package init(_ all: HTTPHeaders) {
        for (name, value) in all { add(FieldName(name), value) }
    }

    package init(dictionaryLiteral elements: (FieldName, String)...) {
        for (name, value) in elements { add(name, value) }
    }

    package var all: HTTPHeaders { HTTPHeaders(entries.map { ($0.name.text, $0.value) }) }

    /// A field's value. Repeated fields are joined with commas (RFC 9110, §5.3).
    package subscript(name: FieldName) -> String? {
        get {
            guard filter & name.filterBit != 0 else { return nil }
            var list: String?
            for entry in entries where entry.name == name {
                list = list.map { "\($0), \(entry.value)" } ?? entry.value
            }
            return list
        }
        set {
            if has(name) { entries.removeAll { $0.name == name } }
            if let newValue { add(name, newValue) }
        }
    }

    /// Adds a field after any others of its name.
    package mutating func add(_ name: FieldName, _ value: String) {
        if entries.isEmpty { entries.reserveCapacity(12) }
        entries.append((name, value))
        filter |= name.filterBit
    }

    /// Appends fields without checking for duplicates.
    package mutating func add(_ more: Fields) {
        entries += more.entries
        filter |= more.filter
    }

    func count(of name: FieldName) -> Int { entries.count { $0.name == name } }

    package func has(_ name: FieldName) -> Bool {
        filter & name.filterBit != 0 && entries.contains { $0.name == name }
    }
}
