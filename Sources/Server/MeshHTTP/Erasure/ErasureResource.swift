// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshReplication
internal import NIOHTTP1

/// Erasures, which permanently remove keys from all servers, and their previews. Keys travel only
/// in request and response bodies, which are never logged.
enum ErasureResource {
    static let routes: [Route] = [
        Route(
            .POST, "/v1/erasure-previews",
            summary: "Find what an erasure would remove.",
            permission: .adminSocket,
            placement: .allShards { try await ErasureMerger(gather: $0).preview() },
            disk: .reads, traits: [.siteInBody],
            body: .json(ErasureSchemas.selection, limit: .batch),
            responses: [.json(200, "The matches.", schema: ErasureSchemas.preview)],
            handler: .task { api, call in
                let selection = try call.request.json(
                    ErasureSelection.self, members: ["namespace", "site", "keys", "prefix"])
                return try .json(try await api.erasures.preview(selection))
            }),
        Route(
            .POST, "/v1/erasures",
            summary: "Submit a signed erasure.",
            permission: .adminSocket, placement: .erasure,
            body: .binary(),
            responses: [
                .json(200, "The erasure was already known.", schema: ErasureSchemas.erasure),
                .json(201, "The erasure was accepted.", schema: ErasureSchemas.erasure),
            ],
            handler: .task { api, call in
                let (view, isNew) = try await api.erasures.submit(call.request.body)
                return try .json(view, status: isNew ? .created : .ok)
            }),
        Route(
            .GET, "/v1/erasures",
            summary: "List erasures.",
            permission: .operatorGrant(.read),
            placement: .allShards { try await ErasureMerger(gather: $0).list() },
            responses: [.json(200, "The erasures.", schema: ErasureSchemas.erasures)],
            handler: .task { api, _ in try .json(try await api.erasures.list()) }),
        Route(
            .GET, "/v1/erasures/\(erasureID)",
            summary: "Show which servers have carried out an erasure.",
            permission: .operatorGrant(.read),
            placement: .allShards { try await ErasureMerger(gather: $0).status() },
            responses: [.json(200, "The erasure.", schema: ErasureSchemas.erasure)],
            handler: .task { try .json(try await $0.erasures.status(of: $1.name)) }),
    ]

    private static let erasureID = PathVariable(
        name: "erasure", description: "The erasure's ID.", schema: .string(matching: "[0-9a-f]{32}")
    )
}
