// SPDX-License-Identifier: Apache-2.0

internal import NIOHTTP1

/// What of a request decides how its answer is put into HTTP/1.
struct Framing {
    var isForHead: Bool
    var isKeptAlive: Bool
    /// Whether the response is in HTTP/1.0.
    var isOld: Bool

    /// That of what is no request.
    static let broken = Framing(isForHead: false, isKeptAlive: false, isOld: false)

    /// Whether the connection may stay after this answer. HTTP/1.0 knows no chunks: what is made as
    /// it is sent ends with the connection there.
    func keepsAlive(_ body: Response.Body) -> Bool {
        if isOld, case .stream = body { false } else { isKeptAlive }
    }
}

extension Framing {
    init(_ head: HTTPRequestHead) {
        // After an offer to go on in another protocol the parser takes nothing more.
        let staysHTTP: Bool = head.method != .CONNECT && !head.headers.contains(name: "Upgrade")
        self.init(
            isForHead: head.method == .HEAD, isKeptAlive: head.isKeepAlive && staysHTTP,
            isOld: head.version != .http1_1)
    }
}
