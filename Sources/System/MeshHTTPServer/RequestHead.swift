// SPDX-License-Identifier: Apache-2.0

internal import MeshBasics
internal import NIOCore
internal import NIOHTTP1

/// A piece of a request, from NIO's HTTP parser or this module's own.
enum RequestPart {
    case head(RequestHead)
    case body(ByteBuffer)
    case end

    init(_ part: HTTPServerRequestPart) {
        switch part {
        case .head(let head): self = .head(RequestHead(head))
        case .body(let buffer): self = .body(buffer)
        case .end: self = .end
        }
    }
}

/// The request line and the headers, parsed once and shared by all copies of a request.
final class RequestHead: Sendable {
    static let targetBytesMax = 7 * 1024

    let method: HTTPMethod
    let path: String
    let query: QueryString
    let headers: Fields
    let authority: String
    let framing: Framing
    /// The whole request as it was sent, if its response may be cached.
    let cacheKey: [UInt8]?
    private let targetBytes: Int

    init(
        _ method: HTTPMethod, _ target: String, headers: Fields, framing: Framing,
        cacheKey: [UInt8]?
    ) {
        (self.method, self.headers, self.framing) = (method, headers, framing)
        (self.cacheKey, targetBytes) = (cacheKey, target.utf8.count)
        var rest: String = target
        if target.utf8.first != UInt8(ascii: "/"),
            let scheme = ["http://", "https://"].first(where: { target.hasPrefix($0) })
        {
            let tail: Substring = target.dropFirst(scheme.count)
            let slash = tail.firstIndex { $0 == "/" || $0 == "?" } ?? tail.endIndex
            authority = String(tail[..<slash])
            rest = String(tail[slash...])
        } else {
            authority = headers[.host] ?? ""
        }
        let parts: (path: String, query: QueryString)? = rest.withUTF8 { bytes in
            bytes.firstIndex(of: UInt8(ascii: "?")).map {
                (bytes[..<$0].text, QueryString(bytes[($0 + 1)...]))
            }
        }
        let path: String = parts?.path ?? rest
        self.path = path.isEmpty ? "/" : path
        query = parts?.query ?? QueryString()
    }

    convenience init(_ head: HTTPRequestHead) {
        self.init(
            head.method, head.uri, headers: Fields(head.headers), framing: Framing(head),
            cacheKey: nil)
    }

    func validate() throws(HTTPFailure) {
        guard targetBytes <= Self.targetBytesMax else { throw .targetTooLong(bytes: targetBytes) }
        let hosts: Int = headers.count(of: .host)
        guard hosts == 1 || (hosts == 0 && framing.isHTTP10) else {
            throw .hostHeaders(count: hosts)
        }
    }
}

/// The query of a target, in the format application/x-www-form-urlencoded.
struct QueryString: Sendable {
    private(set) var text: String = ""
    /// The decoded parameters, without those that have a bad escape. Invalid UTF-8 is replaced.
    private(set) var parameters: [(name: String, value: String)] = []
    /// The first parameter with a bad escape or invalid UTF-8, as it was sent.
    private(set) var malformed: String?

    init() {}

    init(_ bytes: ByteSlice) {
        text = bytes.text
        for part in bytes.split(separator: UInt8(ascii: "&")) {
            let mark: Int = part.firstIndex(of: UInt8(ascii: "=")) ?? part.endIndex
            let (name, value) = (Self.decode(part[..<mark]), Self.decode(part[mark...].dropFirst()))
            if let name, let value { parameters.append((name.text, value.text)) }
            if name?.isValid != true || value?.isValid != true {
                malformed = malformed ?? part.text
            }
        }
    }

    private static func decode(_ bytes: ByteSlice) -> (text: String, isValid: Bool)? {
        guard bytes.contains(where: { $0 == UInt8(ascii: "%") || $0 == UInt8(ascii: "+") }) else {
            return (bytes.text, true)
        }
        return PercentEncoding.decode(bytes.text[...], plus: UInt8(ascii: " ")).map { decoded in
            let text = String(decoding: decoded, as: UTF8.self)
            return (text, text.utf8.elementsEqual(decoded))
        }
    }
}

typealias ByteSlice = Slice<UnsafeBufferPointer<UInt8>>

extension ByteSlice {
    var text: String { String(decoding: UnsafeBufferPointer(rebasing: self), as: UTF8.self) }
}
