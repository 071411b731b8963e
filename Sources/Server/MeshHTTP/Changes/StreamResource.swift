// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

/// `POST /v1/streams`: several feeds and live queries on one connection.
///
/// Each runs as a request of its own, so it is authorized, routed to its shard and ended alone.
struct StreamResource: Sendable {
    private static let mediaType: String = "text/event-stream"
    private static let routeTitles: [String] = ["GET /v1/changes", "POST /v1/query/{namespace}"]
    /// All guests share one quota of feeds, which a few connections must not exhaust.
    private static let guestStreamsMax: Int = 16

    let resources: Resources

    func post(_ call: Call) throws -> Response {
        let streams: [StreamRequest] = try StreamRequest.all(in: call.request.body)
        var response = Response.stream(type: Self.mediaType) { writer in
            try await withThrowingDiscardingTaskGroup { tasks in
                for (index, stream) in streams.enumerated() {
                    let own = writer.labelled(with: ByteBuffer(string: "stream: \(index)\n"))
                    tasks.addTask { try await self.run(stream, at: index, of: call, to: own) }
                }
            }
        }
        response.isEndless = true
        response.endsWithInput = true
        return response
    }

    /// Sends the events of one stream between `open` and `end`. It throws if the client has left.
    private func run(
        _ stream: StreamRequest, at index: Int, of call: Call, to writer: ResponseWriter
    ) async throws {
        var ending: [String: Problem] = [:]
        do {
            if call.access.isGuest, index >= Self.guestStreamsMax {
                throw Problem(
                    .tooManyFeeds, "a guest may have \(Self.guestStreamsMax) streams in a request")
            }
            let response: Response = try await self.response(to: stream, within: call)
            // Another shard returns its refusal as a response.
            guard case .stream(let produce) = response.body else {
                throw try response.decoded(as: Problem.self)
            }
            let opening: [String: String] =
                response.headers[.warning].map { ["warning": $0] } ?? [:]
            try await writer.write(Self.event("open", opening))
            try await produce(writer)
        } catch {
            ending["error"] = Problem(reporting: error)
        }
        try await writer.write(Self.event("end", ending))
    }

    private func response(to stream: StreamRequest, within outer: Call) async throws -> Response {
        var headers: Fields = [.accept: Self.mediaType]
        headers[.lastEventID] = stream.lastEventID
        let method: HTTPMethod = stream.query == nil ? .GET : .POST
        var request: Request = try outer.request.nested(method, stream.path, headers: headers)
        request.body = stream.query ?? []
        let match: RouteTable.Match = try RouteTable.match(request)
        guard Self.routeTitles.contains(match.route.title) else {
            throw Problem(
                .badRequest, "a stream is /v1/changes, or /v1/query/NAMESPACE with a 'query'")
        }
        try outer.access.require(match.route)
        let call = Call(request: request, pathValues: match.pathValues, access: outer.access)
        let result: HandlerResult =
            try ShardRequestRouter(resources: resources).dispatch(call, to: match.route)
            ?? match.route.handler.run(resources, call)
        return try await result.response()
    }

    private static func event(_ name: String, _ data: some Encodable) throws -> ByteBuffer {
        var buffer = ByteBuffer(string: "event: \(name)\ndata: ")
        buffer.writeBytes(Array(try MeshJSON.encode(data)))
        buffer.writeString("\n\n")
        return buffer
    }
}

extension StreamResource {
    private static let streamSchema: Schema = .object(
        [
            "path": [
                "type": "string", "minLength": 1,
                "description": "`/v1/changes` with its parameters, or `/v1/query/NAMESPACE`.",
            ],
            "query": ["type": "object", "description": "The body of a live query."],
            "last_event_id": .text("The same as the header `Last-Event-ID`."),
        ], required: ["path"], isClosed: true)

    static let routes: [Route] = [
        Route(
            .POST, "/v1/streams",
            summary: "Follow several feeds and live queries on one connection.",
            permission: .authenticated, placement: .local, disk: .reads, traits: [.unaudited],
            body: .json(.list(streamSchema, "The streams.")),
            responses: [
                .status(
                    200, "The events of all streams. A line `stream: INDEX` says whose follow.",
                    content: ["text/event-stream": .anything])
            ],
            handler: .task { try StreamResource(resources: $0).post($1) })
    ]
}
