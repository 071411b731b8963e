// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshTrust
internal import NIOHTTP1

/// `/v1/fleet-changes`.
struct FleetChangeResource: Sendable {
    let registry: FleetRegistry

    func list() async throws -> Response { try .json(try await registry.overview()) }

    func post(_ call: Call) async throws -> Response {
        let isNew = try await registry.submit(try call.request.body(upTo: FleetChange.byteCountMax))
        return try .json(FleetChangeStoredView(isNew: isNew), status: isNew ? .created : .ok)
    }
}
