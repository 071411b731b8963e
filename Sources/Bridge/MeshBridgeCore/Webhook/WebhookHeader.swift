// SPDX-License-Identifier: Apache-2.0

/// A header that the configuration adds to every request of a webhook.
package struct WebhookHeader: Sendable {
    package enum Value: Sendable {
        case text(String)
        case file(String)
    }

    /// The framing, the signature or a receiver's deduplication depends on these.
    private static let reserved: Set<String> = [
        "connection", "content-length", "content-encoding", "expect", "idempotency-key",
        "proxy-authorization", "transfer-encoding", "upgrade", "webhook-id", "webhook-signature",
        "webhook-timestamp",
    ]

    package let name: String
    package let value: Value

    static func read(_ section: inout Section, hasPassword: Bool) throws -> [WebhookHeader] {
        var taken = reserved.union(hasPassword ? ["authorization"] : [])
        func list(_ setting: String, value: (inout Section, String) throws -> Value?) throws
            -> [WebhookHeader]
        {
            try section.section(setting) { headers in
                try headers.names.map { name in
                    guard !name.isEmpty, name.utf8.allSatisfy(isTokenByte) else {
                        throw headers.failure(name, "is not a valid header name")
                    }
                    guard taken.insert(name.lowercased()).inserted else {
                        throw headers.failure(name, "is set by meshbridge or by another setting")
                    }
                    guard let value = try value(&headers, name) else {
                        throw headers.failure(name, "has no value")
                    }
                    return WebhookHeader(name: name, value: value)
                }
            } ?? []
        }
        let texts = try list("headers") { try $0.optional($1, parse: validated).map(Value.text) }
        return try texts + list("header_files") { try $0.file($1).map(Value.file) }
    }

    /// Refuses a value that could end its line, or that libcurl would omit.
    package static func validated(_ value: String) throws(BridgeError) -> String {
        guard value.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7f }),
            value.contains(where: { $0 != " " })
        else { throw BridgeError("a header must be one line of text without control characters") }
        return value
    }

    private static func isTokenByte(_ byte: UInt8) -> Bool {
        (0x21...0x7e).contains(byte) && !#""(),/:;<=>?@[\]{}"#.utf8.contains(byte)
    }
}
