// SPDX-License-Identifier: Apache-2.0

package import NIOHTTP1

/// The name of a header field; upper and lower case mean the same.
package struct FieldName: Hashable, Sendable {
    package let text: String

    package init(_ text: String) { self.text = text }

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
    package static let date = FieldName("Date")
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
    package static let server = FieldName("Server")
    package static let setCookie = FieldName("Set-Cookie")
    package static let transferEncoding = FieldName("Transfer-Encoding")
    package static let vary = FieldName("Vary")
    package static let wwwAuthenticate = FieldName("WWW-Authenticate")
    package static let acceptPatch = FieldName("Accept-Patch")
    package static let xContentTypeOptions = FieldName("X-Content-Type-Options")

    /// Fields by which a proxy tells for whom it asks (RFC 7239; what was customary before it).
    package static let ofProxies = ["Forwarded", "X-Forwarded-For", "X-Real-IP", "Via"]
        .map { FieldName($0) }
}

/// The header fields of a request or an answer.
package struct Fields: Sendable, ExpressibleByDictionaryLiteral {
    package private(set) var all: HTTPHeaders

    package init(_ all: HTTPHeaders) { self.all = all }

    package init(dictionaryLiteral elements: (FieldName, String)...) {
        all = HTTPHeaders()
        all.reserveCapacity(elements.count + 8)
        for (name, value) in elements { all.add(name: name.text, value: value) }
    }

    /// A field's value; of several fields of one name all values, as a list (RFC 9110, §5.3).
    package subscript(name: FieldName) -> String? {
        get {
            guard let first = all.first(name: name.text) else { return nil }
            let values = all[name.text]
            return values.count == 1 ? first : values.joined(separator: ", ")
        }
        set {
            if let newValue {
                all.replaceOrAdd(name: name.text, value: newValue)
            } else {
                all.remove(name: name.text)
            }
        }
    }

    /// Adds fields; the caller knows that none of them is there.
    package mutating func add(_ more: Fields) {
        for (name, value) in more.all { all.add(name: name, value: value) }
    }

    func count(of name: FieldName) -> Int { all[name.text].count }

    package func has(_ name: FieldName) -> Bool { all.contains(name: name.text) }
}
