// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshBasics
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

struct APIResponse: Sendable {
    let status: Int
    let headers: [(name: String, value: String)]
    var body: [UInt8] = []

    func header(_ name: String) -> String? {
        headers.first { $0.name.lowercased() == name.lowercased() }?.value
    }
}

struct APICall: Sendable {
    var method = "GET"
    var path: String
    var headers: [(name: String, value: String)] = []
    var body: [UInt8] = []
    /// How long the request asks the server to wait. It extends the timeout.
    var wait = Duration.zero
    /// Is sent instead of `body`.
    var upload: FileUpload?
    /// Whether the caller knows of an attempt that may have reached a server.
    var isRetry: Bool = false
    /// Whether the route is idempotent without a key, although its method is not.
    var isRepeatable: Bool = false

    var idempotencyKey: String? { headers.first { $0.name == "Idempotency-Key" }?.value }

    /// Whether sending it twice has the same effect as sending it once.
    var isIdempotent: Bool {
        method == "GET" || isRepeatable || idempotencyKey != nil
    }
}

extension APICall {
    static func target(
        _ namespace: String, _ key: String, site: String?, under route: String = "records"
    ) -> String {
        let parts = key.split(separator: "/", omittingEmptySubsequences: false).map(Path.escape)
        let path = "/v1/\(route)/\(Path.escape(namespace))/" + parts.joined(separator: "/")
        return path + Path.site(site)
    }

    init(_ method: String, _ path: String, type: String, body: [UInt8] = []) {
        self.init(method: method, path: path, headers: [("Content-Type", type)], body: body)
    }

    init(_ method: String, _ path: String, json body: [UInt8], accept: String? = nil) {
        self.init(method, path, type: "application/json", body: body)
        if let accept { headers.append(("Accept", accept)) }
    }

    init(_ method: String, _ path: String, encoding value: some Encodable) throws {
        self.init(method, path, json: Array(try MeshJSON.encode(value)))
    }
}

/// Sends requests to one endpoint, each on a pooled or a new connection.
struct HTTPConnection: Sendable {
    enum Part: Sendable {
        case head(APIResponse)
        case bytes([UInt8])
    }

    static let responseBytesMax = 256 << 20
    /// The first line of a signed export has up to 32 MiB of retained signatures in hexadecimal.
    static let lineBytesMax = 40 << 20

    let endpoint: Endpoint
    /// How long the server may be silent; nil for no limit.
    let timeout: Duration?
    let pool: ConnectionPool
    var onWarning: (@Sendable (String) -> Void)?
    var onPartial: (@Sendable (String) -> Void)?
    var partition: String?
    /// Is shared by the connections that try one write at different servers.
    var attempts: WriteAttempts?
    var grace: Grace?

    private static func reason(_ error: any Error, at endpoint: Endpoint) -> String {
        let first = (error as? NIOConnectionError)?.connectionErrors.first?.error ?? error
        let why =
            (first as? IOError).map { SystemError("connect", code: $0.errnoCode).cause }
            ?? "\(first)"
        guard case .socket(let path) = endpoint else { return why }
        return
            "\(path): \(why); the server may be stopped, starting, waiting for its store, or a PostgreSQL standby, which opens no socket; see its log"
    }

    /// Sends a request on a dedicated connection and streams the response.
    ///
    /// - Throws: `ClientError.unreachable` if the server does not respond.
    func parts(_ call: APICall) async throws -> ResponseParts {
        var waited = Duration.zero
        while true {
            var (parts, exchange) = prepare(call, isReused: false, keepAlive: false)
            try await open(exchange)
            var iterator = parts.makeAsyncIterator()
            parts.first = try await iterator.next(isolation: #isolation)
            guard case .head(let head) = parts.first, try await waitToRetry(head, &waited)
            else { return parts }
        }
    }

    /// Passes the body of a successful response to `receive` and returns its head, or throws.
    func download(_ call: APICall, expecting status: Int = 200, receive: ([UInt8]) throws -> Void)
        async throws -> APIResponse
    {
        var response = APIResponse(status: 0, headers: [])
        for try await part in try await parts(call) {
            switch part {
            case .head(let head): response = head
            case .bytes(let bytes) where response.status == status: try receive(bytes)
            case .bytes(let bytes): if response.body.count < 1 << 20 { response.body += bytes }
            }
        }
        guard response.status == status else { throw response.problem }
        return response
    }

    /// Waits for as long as a 429 response asks, within the timeout. The server has not processed
    /// such a request, so any request may be repeated.
    ///
    /// - Returns: false if the response is final; its warning has then been delivered.
    private func waitToRetry(_ response: APIResponse, _ waited: inout Duration) async throws -> Bool
    {
        if response.status == 429 {
            let seconds = response.header("Retry-After").flatMap { UInt32($0) } ?? 1
            let delay = Duration.seconds(max(1, seconds))
            waited += delay
            if waited <= timeout ?? .seconds(60) {
                try await Task.sleep(for: delay)
                return true
            }
        }
        if let onWarning, let warning = response.header("Mesh-Warning") { onWarning(warning) }
        if let onPartial, let ranges = response.header("Mesh-Partial") { onPartial(ranges) }
        return false
    }

    private func open(_ exchange: Exchange) async throws {
        do { try await pool.connect(endpoint, for: exchange) } catch let error as ClientError {
            throw error
        } catch {
            throw ClientError.unreachable(Self.reason(error, at: endpoint))
        }
    }

    private func prepare(
        _ call: APICall, isReused: Bool, keepAlive: Bool
    ) -> (ResponseParts, Exchange) {
        let (stream, continuation) = AsyncThrowingStream.makeStream(of: Part.self)
        var headers = HTTPHeaders([
            ("Host", endpoint.authority),
            ("Content-Length", "\(call.upload?.size ?? call.body.count)"),
        ])
        if !keepAlive { headers.add(name: "Connection", value: "close") }
        if let token = endpoint.token {
            headers.add(name: "Authorization", value: "Bearer \(token)")
        }
        if let partition { headers.add(name: "Mesh-Partition", value: partition) }
        for (name, value) in call.headers { headers.add(name: name, value: value) }
        if call.isRetry || (call.idempotencyKey != nil && attempts?.mayBeApplied == true) {
            headers.add(name: "Mesh-Retry", value: "true")
        }
        let throttle = ReadThrottle()
        let release: @Sendable (any Channel) -> Void = { [pool, endpoint] channel in
            pool.release(channel, to: endpoint)
        }
        let exchange = Exchange(
            head: HTTPRequestHead(
                version: .http1_1, method: HTTPMethod(rawValue: call.method), uri: call.path,
                headers: headers),
            body: ByteBuffer(bytes: call.body), parts: continuation, throttle: throttle,
            timeout: timeout.map { TimeAmount($0 + call.wait) }, isReused: isReused,
            release: keepAlive ? release : nil, upload: call.upload, grace: grace)
        return (ResponseParts(stream: stream, throttle: throttle), exchange)
    }

    /// Sends a request and buffers the response. An error status is thrown as a `Problem`.
    func perform(_ call: APICall) async throws -> APIResponse {
        // Count the caller's earlier attempt, whose outcome stays unknown whatever this one does.
        if call.isRetry, let key = call.idempotencyKey { attempts?.recordSending(key: key) }
        var waited = Duration.zero
        while true {
            let response = try await send(call)
            if response.status >= 400, call.idempotencyKey != nil {
                attempts?.record(response.problem)
            }
            if try await waitToRetry(response, &waited) { continue }
            if response.status >= 400 { throw response.problem }
            return response
        }
    }

    private func send(_ call: APICall) async throws -> APIResponse {
        // A stale pooled connection forces a resend, which is safe only for idempotent requests.
        if call.isIdempotent, call.upload == nil, mayReuse, let pooled = pool.take(endpoint) {
            let (parts, exchange) = prepare(call, isReused: true, keepAlive: true)
            exchange.associate(with: pooled)
            if let key = call.idempotencyKey { attempts?.recordSending(key: key) }
            pooled.writeAndFlush(exchange).whenFailure { _ in
                // This has no effect if the handler has already reported a more specific error.
                exchange.parts.finish(throwing: StaleConnection())
            }
            do { return try await collect(parts) } catch is StaleConnection {}
        }
        // A response can overtake an upload, which leaves the connection unusable.
        let (parts, exchange) = prepare(call, isReused: false, keepAlive: call.upload == nil)
        try await open(exchange)
        if let key = call.idempotencyKey { attempts?.recordSending(key: key) }
        return try await collect(parts)
    }

    /// A host that loses power leaves its connections half-open, so reuse over TCP needs a timeout.
    private var mayReuse: Bool {
        if case .socket = endpoint { return true }
        return timeout != nil
    }

    private func collect(_ parts: ResponseParts) async throws -> APIResponse {
        var response = APIResponse(status: 0, headers: [])
        for try await part in parts {
            switch part {
            case .head(let head): response = head
            case .bytes(let bytes):
                response.body += bytes
                guard response.body.count <= Self.responseBytesMax else {
                    throw ClientError.unexpected(
                        "the response exceeds \(Self.responseBytesMax) bytes")
                }
            }
        }
        guard response.status != 0 else {
            throw ClientError.unreachable("the connection closed before the response was complete")
        }
        return response
    }
}

extension APIResponse {
    /// The problem document in the body, or a generic one for the status.
    var problem: Problem {
        if let problem = try? MeshJSON.decode(Problem.self, from: Data(body)) { return problem }
        return Problem(
            code: "http_\(status)", title: "HTTP \(status)", status: status,
            detail: String(decoding: body.prefix(200), as: UTF8.self))
    }
}
