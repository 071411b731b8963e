// SPDX-License-Identifier: Apache-2.0

package import NIOCore
package import NIOHTTP1

/// A request, with its whole body once that is here.
package struct Request: Sendable {
    package let method: HTTPMethod
    /// What was asked for, percent-encoded, without the query.
    package let path: String
    package let query: Substring
    package let headers: Fields
    /// The host that the request names: of its target, or of its field `Host` (RFC 9112, §3.2).
    package let authority: String
    package let remoteAddress: SocketAddress?
    package let connection: Connections.ID
    /// Whether the connection stays for another request.
    let isKeptAlive: Bool
    let version: HTTPVersion
    /// Empty if the body is streamed.
    package var body: [UInt8] = []
    private var streamedBody: BodyReader?

    /// Longest target that is taken, in bytes.
    static let targetBytesMax = 7 * 1024

    /// - Throws: `HTTPFailure`, for a head that two readers could take for two different things.
    package init(
        _ head: HTTPRequestHead, from remoteAddress: SocketAddress?, on connection: Connections.ID
    ) throws {
        guard head.uri.utf8.count <= Self.targetBytesMax else {
            throw HTTPFailure.targetTooLong(bytes: head.uri.utf8.count)
        }
        method = head.method
        headers = Fields(head.headers)
        self.remoteAddress = remoteAddress
        self.connection = connection
        isKeptAlive = Framing.keepsAlive(head)
        version = head.version
        let hosts = headers.count(of: .host)
        guard hosts == 1 || (hosts == 0 && head.version != .http1_1) else {
            throw HTTPFailure.hostHeaders(count: hosts)
        }
        var target = head.uri[...]
        var authority = headers[.host] ?? ""
        if !target.hasPrefix("/"),
            let end = Self.schemes.lazy.compactMap({
                target.hasPrefix($0) ? target.index(target.startIndex, offsetBy: $0.count) : nil
            }).first
        {
            let rest = target[end...]
            let slash = rest.firstIndex { $0 == "/" || $0 == "?" } ?? rest.endIndex
            authority = String(rest[..<slash])
            target = rest[slash...]
        }
        self.authority = authority
        let mark = target.firstIndex(of: "?") ?? target.endIndex
        path = mark == target.startIndex ? "/" : String(target[..<mark])
        query = target[mark...].dropFirst()
    }

    /// Reads the body in pieces, whether it is streamed or in memory.
    package var bodyReader: BodyReader { streamedBody ?? BodyReader(body) }

    /// Makes `bodyReader` read from `source`.
    package mutating func streamBody(from source: @escaping BodyReader.Source) throws {
        streamedBody = BodyReader(length: try bodyLength(atMost: .max), source: source)
    }

    private static let schemes = ["http://", "https://"]

    /// The parameters of the query, percent-decoded, in their order.
    ///
    /// - Throws: for one that nobody can read.
    package func parameters() throws -> [(name: String, value: String)] {
        try query.split(separator: "&").map { part in
            let mark = part.firstIndex(of: "=") ?? part.endIndex
            let texts = [part[..<mark], part[mark...].dropFirst()].map { text in
                Self.decodeForm(text).flatMap { String(validating: $0, as: UTF8.self) }
            }
            guard let name = texts[0], let value = texts[1] else {
                throw HTTPFailure.badParameter(String(part))
            }
            return (name, value)
        }
    }

    /// A parameter of the query, percent-decoded; nil where it is not there.
    package func parameter(_ name: String) -> String? {
        if query.isEmpty { return nil }
        for part in query.split(separator: "&") {
            let mark = part.firstIndex(of: "=") ?? part.endIndex
            guard Self.decodeForm(part[..<mark]) == Array(name.utf8) else { continue }
            let value = part[mark...].dropFirst()
            return Self.decodeForm(value).map { String(decoding: $0, as: UTF8.self) }
        }
        return nil
    }

    /// In a query, unlike in a path, `+` is a space (application/x-www-form-urlencoded).
    private static func decodeForm(_ text: Substring) -> [UInt8]? {
        PercentEncoding.decode(text, plus: UInt8(ascii: " "))
    }

    /// Identifies the client's host: its IPv4 address or IPv6 network. Nil for loopback.
    package var remoteHost: String? {
        let host = ConnectionGuard.host(remoteAddress)
        return host == ConnectionGuard.loopback ? nil : host
    }

    /// The announced length of the body; nil if it is chunked.
    ///
    /// - Throws: `HTTPFailure` if the body is encoded, partial or longer than `limit`.
    func bodyLength(atMost limit: Int) throws -> Int? {
        var length: Int?
        // RFC 9110, §14.5: the fragment must not be taken for the whole.
        if headers.has(.contentRange) { throw HTTPFailure.partialBody }
        if let coding = headers[.transferEncoding] {
            guard coding.lowercased() == "chunked" else { throw HTTPFailure.transferCoding(coding) }
        } else {
            guard let text = headers[.contentLength] else { return 0 }
            guard let number = Int(text) else { throw HTTPFailure.badLength(text) }
            length = number
        }
        if length != 0, headers.has(.contentEncoding) { throw HTTPFailure.compressedBody }
        if let length, length > limit {
            throw HTTPFailure.bodyTooLarge(bytes: length, limit: limit)
        }
        return length
    }
}

/// Percent-encoded octets (RFC 3986, §2.1).
package enum PercentEncoding {
    /// - Parameter plus: the byte that an unescaped `+` stands for.
    /// - Returns: nil for a malformed escape.
    package static func decode(
        _ text: some StringProtocol, plus: UInt8 = UInt8(ascii: "+")
    ) -> [UInt8]? {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(text.utf8.count)
        var rest = text.utf8.makeIterator()
        while let byte = rest.next() {
            guard byte == UInt8(ascii: "%") else {
                bytes.append(byte == UInt8(ascii: "+") ? plus : byte)
                continue
            }
            guard let high = rest.next().flatMap(digit), let low = rest.next().flatMap(digit) else {
                return nil
            }
            bytes.append(high << 4 | low)
        }
        return bytes
    }

    private static func digit(_ byte: UInt8) -> UInt8? {
        Character(Unicode.Scalar(byte)).hexDigitValue.map { UInt8($0) }
    }
}
