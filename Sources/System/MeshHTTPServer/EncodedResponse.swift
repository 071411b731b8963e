// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import NIOHTTP1

/// The bytes of a response's head, followed by its body if that is short (RFC 9112).
struct EncodedResponse {
    /// A longer body is written from its own buffer, and never cached.
    private static let inlineBytesMax: Int = 64 << 10

    private(set) var bytes: ByteBuffer
    /// The position of `HTTPDates.lines` in the bytes.
    private(set) var dateRange: Range<Int> = 0..<0
    /// The body, if it has yet to be sent after the bytes.
    private(set) var remainder: Response.Body?
    private(set) var isChunked: Bool = false

    init(_ response: Response, _ framing: Framing, dateLines: String) {
        var fields: Fields = response.headers
        let code: UInt = response.status.code
        // RFC 9110, §6.4.1.
        let mayHaveBody: Bool = code >= 200 && code != 204 && code != 304
        fields[.connection] =
            framing.isKeptAlive ? (framing.isHTTP10 ? "keep-alive" : nil) : "close"
        fields[.transferEncoding] = nil
        if !mayHaveBody { fields[.contentLength] = nil }
        let needsLength: Bool = mayHaveBody && !fields.has(.contentLength)
        var length: String?
        var inline: ByteBuffer?
        switch response.body {
        case .bytes(let buffer):
            if needsLength { length = buffer.readableBytes.description }
            if !framing.isForHead, buffer.readableBytes <= Self.inlineBytesMax { inline = buffer }
        case .stream where needsLength && !framing.isHTTP10:
            fields[.transferEncoding] = "chunked"
            isChunked = true
        case .stream: break
        }
        if inline == nil, !framing.isForHead { remainder = response.body }

        var head: [UInt8] = []
        head.reserveCapacity(768)
        head.append(text: framing.isHTTP10 ? "HTTP/1.0 " : "HTTP/1.1 ")
        head.append(text: code.description)
        head.append(UInt8(ascii: " "))
        head.append(line: response.status.reasonPhrase)
        for (name, value) in fields.entries { head.append(field: name, value: value) }
        // A cache may keep any response that says nothing (RFC 9111, §4.2.2).
        if !fields.has(.cacheControl) { head.append(line: "Cache-Control: no-store") }
        // nginx would hold back the events of a feed until they fill its buffer.
        if needsLength, length == nil { head.append(line: "X-Accel-Buffering: no") }
        dateRange = head.count..<(head.count + dateLines.utf8.count)
        head.append(text: dateLines)
        if let length { head.append(field: .contentLength, value: length) }
        head.append(line: "")
        bytes = ByteBufferAllocator().buffer(capacity: head.count + (inline?.readableBytes ?? 0))
        bytes.writeBytes(head)
        if let inline { bytes.writeImmutableBuffer(inline) }
    }
}

extension [UInt8] {
    fileprivate mutating func append(text: String) {
        var text: String = text
        text.withUTF8 { append(contentsOf: $0) }
    }

    fileprivate mutating func append(line: String) {
        append(text: line)
        append(UInt8(ascii: "\r"))
        append(UInt8(ascii: "\n"))
    }

    fileprivate mutating func append(field name: FieldName, value: String) {
        append(text: name.text)
        append(UInt8(ascii: ":"))
        append(UInt8(ascii: " "))
        append(line: value)
    }
}
