// SPDX-License-Identifier: Apache-2.0

/// A request that the server rejects, or cannot complete, without involving its handler.
package enum HTTPFailure: Error, Equatable, CustomStringConvertible {
    case malformed(String)
    case headTooLarge
    case targetTooLong(bytes: Int)
    case hostHeaders(count: Int)
    case badParameter(String)
    case badLength(String)
    /// The size of a chunked body is unknown.
    case bodyTooLarge(bytes: Int?, limit: Int)
    case bodyTimeout
    case compressedBody
    case partialBody
    case transferCoding(String)
    case tooManyBodies

    static let bodyInterrupted: Self = .malformed("it ended before its body was complete")

    package var description: String {
        switch self {
        case .malformed(let reason): "the request is not valid HTTP/1.1: \(reason)"
        case .headTooLarge:
            """
            the request head exceeds a limit: \(RequestHead.targetBytesMax) bytes for the target, \
            \(HTTPServer.fieldBytesMax) bytes for one header, \(HTTPServer.fieldCountMax) headers, \
            or \(HTTPServer.headBytesMax) bytes in all
            """
        case .targetTooLong(let bytes):
            "the request target has \(bytes) bytes; the limit is \(RequestHead.targetBytesMax)"
        case .hostHeaders(let count): "the request has \(count) Host headers; send exactly one"
        case .badParameter(let text): "the query parameter '\(text)' is not percent-encoded UTF-8"
        case .badLength(let text): "Content-Length must be a number, not '\(text)'"
        case .bodyTooLarge(let bytes?, let limit):
            "the body has \(bytes) bytes; the limit is \(limit)"
        case .bodyTooLarge(nil, let limit): "the body exceeds the limit of \(limit) bytes"
        case .bodyTimeout:
            """
            the body stopped arriving, or arrived at less than \
            \(ProgressRule.minimumBytesPerSecond) bytes per second; send it again
            """
        case .compressedBody: "compressed request bodies are not supported; remove Content-Encoding"
        case .partialBody:
            "partial writes are not supported; send the whole value without Content-Range"
        case .transferCoding(let coding): "Transfer-Encoding must be 'chunked', not '\(coding)'"
        case .tooManyBodies: "the server is receiving too many request bodies; try again"
        }
    }
}
