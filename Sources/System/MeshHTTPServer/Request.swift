// SPDX-License-Identifier: Apache-2.0

package import NIOCore
package import NIOHTTP1

/// An HTTP request. Its body is empty during admission.
package struct Request: Sendable {
    let head: RequestHead
    package let peer: Peer
    /// Nil if the request has no connection of its own.
    package let departure: ClientDeparture?
    /// Empty if the body is streamed.
    package var body: [UInt8] = []
    private var streamedBody: BodyReader?

    init(_ head: RequestHead, from peer: Peer, departure: ClientDeparture? = nil) throws {
        try head.validate()
        (self.head, self.peer, self.departure) = (head, peer, departure)
    }

    /// - Throws: `HTTPFailure` if the target is too long or the host is ambiguous.
    package init(
        _ head: HTTPRequestHead, from remoteAddress: SocketAddress?,
        on connection: ConnectionLimiter.ID
    ) throws {
        try self.init(RequestHead(head), from: Peer(remoteAddress, on: connection))
    }

    /// Returns another request of the same client, which the body of this one describes.
    ///
    /// - Throws: `HTTPFailure` if the target is too long.
    package func nested(_ method: HTTPMethod, _ target: String, headers: Fields) throws -> Request {
        var headers: Fields = headers
        headers[.host] = authority
        return try Request(
            RequestHead(method, target, headers: headers, framing: head.framing, cacheKey: nil),
            from: peer)
    }

    package var method: HTTPMethod { head.method }
    /// The percent-encoded path, without the query.
    package var path: String { head.path }
    package var query: Substring { head.query.text[...] }
    package var headers: Fields { head.headers }
    /// The host from an absolute target, or else from the `Host` header (RFC 9112, §3.2).
    package var authority: String { head.authority }
    package var isHTTP10: Bool { head.framing.isHTTP10 }
    /// Whether the server could repeat its response. See `ReplayCache`.
    package var isReplayable: Bool { head.cacheKey != nil }

    /// Reads the body in pieces, whether it is streamed or in memory.
    package var bodyReader: BodyReader { streamedBody ?? BodyReader(body) }

    package mutating func streamBody(from source: @escaping BodyReader.Source) throws {
        streamedBody = BodyReader(length: try bodyLength(atMost: .max), source: source)
    }

    /// The percent-decoded query parameters, in order. Throws if one is malformed.
    package func parameters() throws -> [(name: String, value: String)] {
        if let part = head.query.malformed { throw HTTPFailure.badParameter(part) }
        return head.query.parameters
    }

    /// The percent-decoded value of the first query parameter with this name.
    package func parameter(_ name: String) -> String? {
        head.query.parameters.first { $0.name == name }?.value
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
