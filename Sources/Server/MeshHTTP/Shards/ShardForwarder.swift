// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer
internal import MeshReplication
internal import MeshTrust
internal import NIOCore
internal import NIOHTTP1

/// Forwards client requests between the shards of the centre over their peer links,
/// and serves those that arrive. The article `LinkProtocol` specifies the messages.
struct ShardForwarder: Sendable {
    static let topic = "http"

    private struct RequestHead: Codable {
        let method: String
        let target: String
        let headers: [[String]]
        /// `admin`, `local`, a stored token's record in hexadecimal, or a delegated token's secret.
        let access: String
        /// The hash range of sites to serve, if the request is part of a feed that spans shards.
        let share: String?
    }

    private struct ResponseHead: Codable {
        let status: Int
        let headers: [[String]]
        let isStream: Bool
        let isEndless: Bool
    }

    let resources: Resources
    private var shards: ShardService { resources.shards }

    /// The response of one shard, which may be this one. It is never forwarded again.
    func response(to call: Call, from shard: String) async throws -> Response {
        if shard == shards.localShard { return try await local(call) }
        let relay = try shards.open(Self.topic, at: shard)
        try await relay.send(Array(try JSONEncoder().encode(Self.head(of: call))))
        try await relay.send(call.request.body)
        let head: ResponseHead = try await Self.finalHead(on: relay, body: call.request.bodyReader)
        var response = Response(
            status: HTTPResponseStatus(statusCode: head.status),
            headers: Fields(Self.headers(head.headers)))
        response.isEndless = head.isEndless
        if head.isStream {
            response.body = .stream { writer in
                while let part = try await relay.receive() {
                    try await writer.write(ByteBuffer(bytes: part))
                }
            }
        } else {
            response.body = .bytes(ByteBuffer(bytes: try await relay.expect()))
        }
        return response
    }

    /// Waits for the response. Each empty message before it asks for more of a streamed body.
    private static func finalHead(on relay: RelayCall, body: BodyReader) async throws
        -> ResponseHead
    {
        var message: [UInt8] = try await relay.expect()
        while message.isEmpty {
            let piece: ArraySlice<UInt8>? = try await body.readAvailable()
            try await relay.send(Array(piece ?? []))
            message = try await relay.expect()
        }
        return try JSONDecoder().decode(ResponseHead.self, from: Data(message))
    }

    /// This server's own response. Call it on the reader threads.
    func local(_ call: Call) async throws -> Response {
        try await RouteTable.match(call.request).route.handler.run(resources, call).response()
    }

    /// Answers the request of another shard, which has authenticated the client.
    func serve(_ relay: RelayCall) async throws {
        let head = try JSONDecoder().decode(RequestHead.self, from: Data(try await relay.expect()))
        let body = try await relay.expect()
        var response: Response
        do {
            let call = try self.call(head, body: body, on: relay)
            response = try await local(call)
            if !response.headers.has(.warning) {
                response.headers[.warning] = try resources.sites.warning(about: call.site)
            }
        } catch { response = Response(error: error) }
        func sendHead(isStream: Bool) async throws {
            let head = ResponseHead(
                status: Int(response.status.code), headers: response.headers.all.map { [$0, $1] },
                isStream: isStream, isEndless: response.isEndless)
            try await relay.send(Array(try JSONEncoder().encode(head)))
        }
        switch response.body {
        case .bytes(let buffer):
            try await sendHead(isStream: false)
            try await relay.send(Array(buffer.readableBytesView))
        case .stream(let produce):
            try await sendHead(isStream: true)
            try await produce(ResponseWriter { try await relay.send(Array($0.readableBytesView)) })
        }
    }

    private static func head(of call: Call) -> RequestHead {
        let request = call.request
        var headers = request.headers
        for name in [FieldName.authorization, .cookie] { headers[name] = nil }
        headers[.host] = request.authority
        let access =
            if case .token(let token) = call.access {
                token.descent?.delegation.secret ?? Hex.encode(token.encoded)
            } else {
                call.access.owner
            }
        return RequestHead(
            method: request.method.rawValue,
            target: request.query.isEmpty ? request.path : "\(request.path)?\(request.query)",
            headers: headers.all.map { [$0, $1] }, access: access,
            share: call.siteRange?.description)
    }

    private func call(_ head: RequestHead, body: [UInt8], on relay: RelayCall) throws -> Call {
        var request = try Request(
            HTTPRequestHead(
                version: .http1_1, method: HTTPMethod(rawValue: head.method), uri: head.target,
                headers: Self.headers(head.headers)), from: nil, on: ObjectIdentifier(relay))
        request.body = body
        let access: Access =
            switch head.access {
            case "admin": .admin
            case "local": .local
            default: .token(try token(from: head.access))
            }
        let match = try RouteTable.match(request)
        guard !match.route.placement.isLocal else {
            throw Problem.forbidden("\(match.route.path) is not served to other shards")
        }
        try access.require(match.route)
        if match.route.body.limit.isStreamed {
            try request.streamBody {
                try await relay.send([])
                return try await relay.expect()
            }
        }
        var call = Call(request: request, pathValues: match.pathValues, access: access)
        call.siteRange = head.share.flatMap { SiteRange($0) }
        return call
    }

    private func token(from text: String) throws -> AppToken {
        if let record = Hex.decode(text) { return try AppToken(decoding: record) }
        guard let delegated = try resources.tokens.tokens.token(withSecret: text) else {
            throw Problem.unauthorised
        }
        return delegated
    }

    private static func headers(_ pairs: [[String]]) -> HTTPHeaders {
        HTTPHeaders(pairs.filter { $0.count == 2 }.map { ($0[0], $0[1]) })
    }
}

extension Response {
    /// Decodes the JSON of a successful response, or throws the `Problem` of a failed one.
    func decoded<Value: Decodable>(as type: Value.Type = Value.self) throws -> Value {
        guard case .bytes(let buffer) = body else { throw RelayFailure("it sent a stream") }
        let data = Data(buffer.readableBytesView)
        guard status.code < 300 else { throw try MeshJSON.decode(Problem.self, from: data) }
        return try MeshJSON.decode(type, from: data)
    }
}
