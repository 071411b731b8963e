// SPDX-License-Identifier: Apache-2.0

internal import NIOHTTP1

/// The properties of a request that determine how its response is framed in HTTP/1.
struct Framing {
    var isForHead: Bool
    var isKeptAlive: Bool
    var isHTTP10: Bool

    /// The framing of the response to input that could not be parsed.
    static let unparsed = Framing(isForHead: false, isKeptAlive: false, isHTTP10: false)

    /// Whether the connection can stay open after this body. HTTP/1.0 has no chunked encoding, so
    /// it ends a streamed body by closing the connection.
    func keepsAlive(_ body: Response.Body) -> Bool {
        if isHTTP10, case .stream = body { false } else { isKeptAlive }
    }
}

extension Framing {
    init(_ head: HTTPRequestHead) {
        // SwiftNIO's parser stops after a request to switch protocols.
        let staysHTTP: Bool = head.method != .CONNECT && !head.headers.contains(name: "Upgrade")
        self.init(
            isForHead: head.method == .HEAD, isKeptAlive: head.isKeepAlive && staysHTTP,
            isHTTP10: head.version != .http1_1)
    }
}
