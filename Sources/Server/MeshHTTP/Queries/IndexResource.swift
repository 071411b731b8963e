// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

/// `/v1/indexes`: the definition of each namespace's query index.
struct IndexResource: Sendable {
    let service: Indexes

    func list(_ call: Call) throws -> Response {
        try .json(IndexesView(indexes: try service.all(as: call.access)))
    }

    func get(_ call: Call) async throws -> Response {
        try .json(try await service.inspect(call.name, as: call.access))
    }

    func put(_ call: Call) async throws -> Response {
        try await service.define(call.request.body, for: call.name)
        return try list(call)
    }
}

extension IndexResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/indexes",
            summary: "List index definitions.",
            permission: .authenticated, placement: .replicated,
            responses: [.ok()],
            handler: .task { try $0.indexes.list($1) }),
        Route(
            .GET, "/v1/indexes/\(.namespace)",
            summary: "Get an index, with warnings about stored values.",
            permission: .authenticated, traits: [.notFoundIsFinal],
            responses: [.ok()],
            handler: .task { try await $0.indexes.get($1) }),
        Route(
            .PUT, "/v1/indexes/\(.namespace)",
            summary: "Create or replace the index of a namespace.",
            permission: .adminSocket, placement: .replicated,
            body: .json(QuerySchemas.index),
            responses: [.json(200, "The index is defined.")],
            handler: .task { try await $0.indexes.put($1) }),
        Route(
            .DELETE, "/v1/indexes/\(.namespace)",
            summary: "Remove the index of a namespace.",
            permission: .adminSocket, placement: .replicated,
            responses: [.done],
            handler: .action { try await $0.indexes.service.remove(of: $1.name) }),
    ]
}
