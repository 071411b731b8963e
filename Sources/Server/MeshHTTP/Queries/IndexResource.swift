// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

/// `/v1/indexes`: the definition of each namespace's query index.
enum IndexResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/indexes",
            summary: "List index definitions.",
            permission: .authenticated, placement: .replicated,
            responses: [.ok()],
            handler: .task { try .json(IndexesView(indexes: try $0.indexes.all(as: $1.access))) }),
        Route(
            .GET, "/v1/indexes/\(.namespace)",
            summary: "Get an index, with warnings about stored values.",
            permission: .authenticated, traits: [.notFoundIsFinal],
            responses: [.ok()],
            handler: .task { try .json(try await $0.indexes.inspect($1.name, as: $1.access)) }),
        Route(
            .PUT, "/v1/indexes/\(.namespace)",
            summary: "Create or replace the index of a namespace.",
            permission: .adminSocket, placement: .replicated,
            body: .json(QuerySchemas.index),
            responses: [.json(200, "The index is defined.")],
            handler: .task { api, call in
                try await api.indexes.define(call.request.body, for: call.name)
                return try .json(IndexesView(indexes: try api.indexes.all(as: call.access)))
            }),
        Route(
            .DELETE, "/v1/indexes/\(.namespace)",
            summary: "Remove the index of a namespace.",
            permission: .adminSocket, placement: .replicated,
            responses: [.done],
            handler: .action { try await $0.indexes.remove(of: $1.name) }),
    ]
}
