// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import NIOHTTP1

/// Erasures and their previews. Keys travel only in bodies, which nothing logs.
struct ErasureResource: Sendable {
    let service: ErasureService

    func preview(_ call: Call) async throws -> Response {
        let selection = try call.request.json(
            ErasureSelection.self, members: ["namespace", "site", "keys", "prefix"])
        return try .json(try await service.preview(selection))
    }

    func post(_ call: Call) async throws -> Response {
        let (view, isNew) = try await service.submit(call.request.body)
        return try .json(view, status: isNew ? .created : .ok)
    }

    func list() async throws -> Response { try .json(try await service.list()) }

    func get(_ call: Call) async throws -> Response {
        try .json(try await service.status(of: call.name))
    }
}
