// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshHTTPServer
internal import MeshQuery
internal import NIOHTTP1

/// `/v1/schemas`: the JSON Schema that a namespace's values must match.
struct SchemaResource: Sendable {
    let schemas: Schemas

    func get(_ call: Call) throws -> Response {
        let document = try schemas.document(of: call.name, as: call.access)
        return .binary(document, type: ValueSchema.contentType)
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

extension SchemaResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/schemas/\(.namespace)",
            summary: "Get the JSON Schema of a namespace.",
            permission: .authenticated, placement: .replicated,
            responses: [
                .status(200, "JSON Schema.", content: ["application/schema+json": .anyObject])
            ],
            handler: .task { try $0.schemas.get($1) }),
        Route(
            .PUT, "/v1/schemas/\(.namespace)",
            summary: "Set the JSON Schema of a namespace.",
            permission: .adminSocket, placement: .replicated,
            body: .json(.anyObject),
            responses: [.done],
            handler: .task { try await $0.schemas.put($1) }),
        Route(
            .DELETE, "/v1/schemas/\(.namespace)",
            summary: "Remove the JSON Schema of a namespace.",
            permission: .adminSocket, placement: .replicated,
            responses: [.done],
            handler: .task { try await $0.schemas.delete($1) }),
    ]
}
