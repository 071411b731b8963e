// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshHTTPServer
internal import MeshQuery
internal import NIOHTTP1

/// `/v1/schemas`: the JSON Schema that a namespace's values must match.
enum SchemaResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/schemas/\(.namespace)",
            summary: "Get the JSON Schema of a namespace.",
            permission: .authenticated, placement: .replicated,
            responses: [
                .status(200, "JSON Schema.", content: ["application/schema+json": .anyObject])
            ],
            handler: .task { api, call in
                let document = try api.schemas.document(of: call.name, as: call.access)
                return .binary(document, type: ValueSchema.contentType)
            }),
        Route(
            .PUT, "/v1/schemas/\(.namespace)",
            summary: "Set the JSON Schema of a namespace.",
            permission: .adminSocket, placement: .replicated,
            body: .json(.anyObject),
            responses: [.done],
            handler: .action { try await $0.schemas.define($1.request.body, for: $1.name) }),
        Route(
            .DELETE, "/v1/schemas/\(.namespace)",
            summary: "Remove the JSON Schema of a namespace.",
            permission: .adminSocket, placement: .replicated,
            responses: [.done],
            handler: .action { try await $0.schemas.remove(of: $1.name) }),
    ]
}
