// SPDX-License-Identifier: Apache-2.0

internal import NIOHTTP1

/// A fast parser for the unambiguous request heads that ordinary clients send.
///
/// These are HTTP/1.1 in printable ASCII on a persistent connection, with at most one
/// `Content-Length`. This type refuses nothing: all other input goes to SwiftNIO's parser.
struct PlainHead {
    /// Both are below the server's limits, so those need no second check.
    static let bytesMax: Int = 4096
    private static let fieldsMax: Int = 48
    private static let upgrade = FieldName("Upgrade")
    private static let proxyConnection = FieldName("Proxy-Connection")

    let head: RequestHead
    let byteCount: Int
    let bodyLength: Int

    /// Nil unless the bytes begin with a complete plain head.
    init?(_ bytes: UnsafeBufferPointer<UInt8>) {
        var rest: ByteSlice = bytes.prefix(Self.bytesMax)
        guard let method = Self.method(&rest), rest.first == UInt8(ascii: "/") else { return nil }
        let target: ByteSlice = rest.take { $0 > 0x20 && $0 < 0x7f && $0 != UInt8(ascii: "#") }
        guard rest.skip(" HTTP/1.1\r\n"), let fields = Self.fields(&rest),
            let length = Self.bodyLength(given: fields)
        else { return nil }
        (byteCount, bodyLength) = (rest.startIndex, length)
        let isForHead: Bool = method == .HEAD
        let isRead: Bool = length == 0 && (isForHead || method == .GET)
        head = RequestHead(
            method, target.text, headers: fields,
            framing: Framing(isForHead: isForHead, isKeptAlive: true, isHTTP10: false),
            cacheKey: isRead ? Array(bytes[..<rest.startIndex]) : nil)
    }

    private static func method(_ rest: inout ByteSlice) -> HTTPMethod? {
        if rest.skip("GET ") { return .GET }
        if rest.skip("PUT ") { return .PUT }
        if rest.skip("POST ") { return .POST }
        if rest.skip("HEAD ") { return .HEAD }
        if rest.skip("PATCH ") { return .PATCH }
        if rest.skip("DELETE ") { return .DELETE }
        return rest.skip("OPTIONS ") ? .OPTIONS : nil
    }

    private static func fields(_ rest: inout ByteSlice) -> Fields? {
        var fields: Fields = [:]
        while !rest.skip("\r\n") {
            let name: ByteSlice = rest.take(while: isInName)
            guard !name.isEmpty, rest.skip(": ") else { return nil }
            let value: ByteSlice = rest.take { $0 >= 0x20 && $0 < 0x7f }
            guard !value.isEmpty, value.first != 0x20, value.last != 0x20, rest.skip("\r\n"),
                fields.entries.count < fieldsMax
            else { return nil }
            fields.add(FieldName(name.text), value.text)
        }
        return fields
    }

    /// Nil if a header changes how the message or the connection ends.
    private static func bodyLength(given fields: Fields) -> Int? {
        guard !fields.has(.transferEncoding), !fields.has(upgrade), !fields.has(proxyConnection),
            fields[.connection].map({ $0 == "keep-alive" || $0 == "Keep-Alive" }) ?? true
        else { return nil }
        // Repeated fields are joined by commas, so they fail the test for digits.
        guard let text = fields[.contentLength] else { return 0 }
        return text.utf8.allSatisfy(isDigit) ? Int(text) : nil
    }

    private static func isDigit(_ byte: UInt8) -> Bool { byte &- UInt8(ascii: "0") < 10 }

    private static func isInName(_ byte: UInt8) -> Bool {
        (byte | 0x20) &- UInt8(ascii: "a") < 26 || byte == UInt8(ascii: "-") || isDigit(byte)
    }
}

extension ByteSlice {
    fileprivate mutating func take(while isIncluded: (UInt8) -> Bool) -> ByteSlice {
        let taken: ByteSlice = prefix(while: isIncluded)
        self = self[taken.endIndex...]
        return taken
    }

    fileprivate mutating func skip(_ text: StaticString) -> Bool {
        guard text.withUTF8Buffer({ starts(with: $0) }) else { return false }
        self = dropFirst(text.utf8CodeUnitCount)
        return true
    }
}
