// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshCore
internal import MeshHTTPServer
internal import MeshReplication
internal import NIOCore
internal import NIOHTTP1

/// `/v1/files`: streams values that are too large for one record, and are stored in chunks.
struct FileResource: Sendable {
    let files: FileService
    let writes: WriteResource

    func put(_ call: Call) async throws -> Response {
        let type: String = call.request.headers[.contentType] ?? "application/octet-stream"
        let write: MeshWrite = try writes.parse(.put([], contentType: type), call)
        let body: BodyReader = call.request.bodyReader
        let respond = try writes.responder(to: call)
        let result = try await files.writer.write(write, MeshWriteOptions(call), as: call.access) {
            try await body.read(upTo: FileHead.chunkBytes)
        }
        return respond(result)
    }

    func get(_ call: Call) throws -> Response {
        let request: Request = call.request
        let file: MeshFile = try files.open(
            try call.key(), in: call.name, site: call.site, upload: request.parameter("upload"),
            as: call.access)
        var headers: Fields = try RecordHeaders.fields(of: file.record, tag: file.entityTag)
        headers[.acceptRanges] = "bytes"
        if try request.isNotModified(file.entityTag) {
            return Response(status: .notModified, headers: headers)
        }
        headers[.contentType] = file.contentType
        // A stored file must never open as a page of this server.
        headers[.contentDisposition] = "attachment"
        var response = Response(status: .ok, headers: headers)
        if let range = response.selectRange(for: request, size: file.size, tag: file.entityTag) {
            // An error closes the connection short of the announced length.
            response.body = .stream { writer in
                try await file.read(range) { try await writer.write(ByteBuffer(bytes: $0)) }
            }
        }
        return response
    }
}

extension FileResource {
    static let routes: [Route] = [
        Route(
            .PUT, "/v1/files/\(.namespace)/\(rest: fileKey)",
            summary: "Store a file of up to 64 MiB, with any media type.",
            permission: .authenticated, placement: .site,
            parameters: recordRoute(.PUT).parameters,
            body: RequestBody(
                content: ["application/octet-stream": .bytes],
                limit: BodyLimit(bytes: FileHead.sizeMax, isStreamed: true)),
            responses: recordRoute(.PUT).responses,
            handler: .task { try await $0.files.put($1) }),
        Route(
            .GET, "/v1/files/\(.namespace)/\(rest: .key)",
            summary: "Get a file, or a range of it.",
            permission: .authenticated, placement: .site,
            parameters: readParameters + Parameter.readConditions,
            responses: [
                .status(200, "The file, with its media type.", content: content)
                    .with(headers: RecordHeaders.descriptions),
                .status(206, "The requested range.", content: content)
                    .with(headers: RecordHeaders.descriptions),
                .notModified,
                .status(416, "The range starts beyond the end of the file."),
            ],
            handler: .inline { api, call in
                try api.notices.annotated(.read { try api.files.get(call) }, to: call)
            }),
        Route(
            .DELETE, "/v1/files/\(.namespace)/\(rest: .key)",
            summary: "Delete a file.",
            permission: .authenticated, placement: .site,
            parameters: recordRoute(.DELETE).parameters, responses: recordRoute(.DELETE).responses,
            handler: recordRoute(.DELETE).handler),
    ]

    private static let fileKey: PathVariable = PathVariable(
        name: PathVariable.key.name, description: PathVariable.key.description,
        schema: RecordSchemas.boundedKey(bytes: FilePart.fileKeyBytesMax))
    private static let readParameters: [Parameter] = [
        .site,
        .query(
            "upload", "Selects a concurrent version by the `upload` of its head.",
            schema: .string(matching: "[0-9a-f]{32}")),
        .header("Range", "One range of bytes, such as `bytes=0-99`.", schema: .anyText),
        .header("If-Range", "The range applies only to this entity tag.", schema: .anyText),
    ]
    private static let content: [String: Schema] = [
        "application/octet-stream": .bytes, "*/*": .bytes,
    ]

    /// A file is written with the parameters and responses of a record.
    private static func recordRoute(_ method: HTTPMethod) -> Route {
        guard let route = WriteResource.routes.first(where: { $0.method == method }) else {
            preconditionFailure("records have a route for \(method)")
        }
        return route
    }
}
