// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshQuery
internal import NIOCore
internal import NIOHTTP1

/// `/v1/schemas`.
struct SchemaResource: Sendable {
    let schemas: Schemas

    func get(_ call: Call) throws -> Response {
        let document = try schemas.document(of: call.name, as: call.access)
        return Response(
            status: .ok, headers: [.contentType: ValueSchema.contentType],
            body: .bytes(ByteBuffer(bytes: document)))
    }

    func put(_ call: Call) async throws -> Response {
        try await schemas.define(call.request.body, for: call.name)
        return Response(status: .noContent)
    }

    func delete(_ call: Call) async throws -> Response {
        try await schemas.remove(of: call.name)
        return Response(status: .noContent)
    }
}

/// `/v1/indexes`.
struct IndexResource: Sendable {
    let indexes: Indexes

    func list(_ call: Call) throws -> Response {
        try .json(IndexesView(indexes: try indexes.all(as: call.access)))
    }

    func get(_ call: Call) throws -> Response {
        try .json(try indexes.inspect(call.name, as: call.access))
    }

    func put(_ call: Call) async throws -> Response {
        try await indexes.define(call.request.body, for: call.name)
        return try list(call)
    }

    func delete(_ call: Call) async throws -> Response {
        try await indexes.remove(of: call.name)
        return Response(status: .noContent)
    }
}
