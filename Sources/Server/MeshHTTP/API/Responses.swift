// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

extension FieldName {
    static let author = FieldName("Mesh-Author")
    static let cursor = FieldName("Mesh-Cursor")
    static let expires = FieldName("Mesh-Expires")
    static let fencingToken: FieldName = FieldName("Mesh-Fencing-Token")
    static let numbers: FieldName = FieldName("Mesh-Numbers")
    static let release = FieldName("Mesh-Release")
    static let siblings = FieldName("Mesh-Siblings")
    static let writeCounts: FieldName = FieldName(WriteCounts.headerName)
    static let writeRetry = FieldName("Mesh-Retry")
    static let writeOrigin = FieldName("Mesh-Origin")
    static let writer: FieldName = FieldName("Mesh-Writer")
    static let warning = FieldName("Mesh-Warning")
}

extension Response {
    static func plain(_ text: String, type: String = "text/plain", status: HTTPResponseStatus = .ok)
        -> Response
    {
        Response(
            status: status, headers: [.contentType: type], body: .bytes(ByteBuffer(string: text)))
    }

    static func binary(_ bytes: [UInt8], type: String = "application/octet-stream") -> Response {
        Response(status: .ok, headers: [.contentType: type], body: .bytes(ByteBuffer(bytes: bytes)))
    }

    static func stream(
        type: String, _ produce: @escaping @Sendable (ResponseWriter) async throws -> Void
    ) -> Response {
        Response(status: .ok, headers: [.contentType: type], body: .stream(produce))
    }

    static func json(
        _ value: some Encodable, status: HTTPResponseStatus = .ok, headers: Fields = [:]
    ) throws -> Response {
        json(bytes: ByteBuffer(bytes: try MeshJSON.encode(value)), status: status, headers: headers)
    }

    /// Writes JSON directly, which is faster than `Encodable` for long lists.
    static func json(_ write: (inout JSONWriter) -> Void) -> Response {
        var writer = JSONWriter()
        write(&writer)
        return json(bytes: ByteBuffer(bytes: writer.bytes))
    }

    static func json(
        bytes: ByteBuffer, status: HTTPResponseStatus = .ok, headers: Fields = [:]
    ) -> Response {
        var (headers, bytes) = (headers, bytes)
        headers[.contentType] = "application/json"
        bytes.writeInteger(UInt8(ascii: "\n"))
        return Response(status: status, headers: headers, body: .bytes(bytes))
    }

    /// Adds a member to a body that is a JSON object, which must not have it yet. Any other body
    /// stays as it is, and so does a stored value, which is sent as an attachment.
    mutating func addMember(_ name: String, _ value: some Encodable) throws {
        guard ["application/json", "application/problem+json"].contains(headers[.contentType]),
            !headers.has(.contentDisposition), case .bytes(let buffer) = body,
            buffer.readableBytesView.first == UInt8(ascii: "{")
        else { return }
        let rest: ByteBufferView = buffer.readableBytesView.dropFirst()
        var bytes = ByteBuffer(string: "{\"\(name)\":")
        bytes.writeBytes(try MeshJSON.encode(value))
        if rest.first != UInt8(ascii: "}") { bytes.writeString(",") }
        bytes.writeBytes(rest)
        (body, compressedBodies) = (.bytes(bytes), nil)
    }

    mutating func addWarning(_ warning: String) {
        // The text may quote another server, and a header holds only visible ASCII.
        let text = String(warning.unicodeScalars.filter { (" "..."~").contains($0) }.prefix(1000))
        headers[.warning] = headers[.warning].map { "\(text); \($0)" } ?? text
    }

    /// Reports any error as a problem document (RFC 9457).
    init(error: any Error) {
        let problem = Problem(reporting: error)
        var headers: Fields = [.contentType: "application/problem+json"]
        if problem.status == 401 { headers[.wwwAuthenticate] = "Bearer" }
        switch ErrorCode(rawValue: problem.code) {
        case .patchTypeRefused: headers[.acceptPatch] = "application/merge-patch+json"
        case .encodingRefused: headers[.acceptEncoding] = "identity"
        default: break
        }
        if problem.status == 429 || problem.status == 503 {
            headers[.retryAfter] = "\(HTTPServer.retryAfterSeconds)"
        }
        if let refused = error as? MethodRefused { headers[.allow] = refused.allow }
        self.init(
            status: HTTPResponseStatus(statusCode: problem.status), headers: headers,
            body: .bytes(ByteBuffer(bytes: (try? MeshJSON.encode(problem)) ?? Data())))
        errorCode = problem.code
    }
}

extension Problem {
    init(reporting error: any Error) {
        switch error {
        case let problem as Problem: self = problem
        case let refused as MethodRefused: self = refused.problem
        case HTTPFailure.bodyTooLarge(_, let limit) where limit == BodyLimit.record.bytes:
            self.init(.tooLarge, "\(error); \(MeshError.largeValueAdvice)")
        case let failure as HTTPFailure: self.init(failure.code, failure.description)
        default:
            let error = MeshError(error)
            // The text of an unexpected error may reveal paths or data.
            let isExpected = error.code != .internalError
            self.init(
                error.code,
                isExpected
                    ? error.description : "the request failed unexpectedly; see the server's log")
            (write, key) = (error.write, error.key)
        }
    }
}

extension HTTPFailure {
    fileprivate var code: ErrorCode {
        switch self {
        case .malformed, .partialBody: .badRequest
        case .transferCoding: .notImplemented
        case .headTooLarge: .headTooLarge
        case .targetTooLong: .targetTooLong
        case .hostHeaders: .badHost
        case .badParameter: .badQuery
        case .badLength: .badLength
        case .bodyTooLarge: .tooLarge
        case .bodyTimeout: .tooSlow
        case .compressedBody: .encodingRefused
        case .tooManyBodies: .busy
        }
    }
}
