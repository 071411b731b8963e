// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshTrust
internal import NIOHTTP1

/// `/v1/fleet-changes`: signed changes to groups, seeds and declarations.
enum FleetChangeResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/fleet-changes",
            summary: "List changes of groups, seeds and declarations, and their progress.",
            permission: .readsMeshNamespace, placement: .allShards { try await $0.fleetChanges() },
            responses: [.ok()],
            handler: .task { api, _ in try .json(try await api.fleetChanges.overview()) }),
        Route(
            .POST, "/v1/fleet-changes",
            summary: "Submit a signed change of groups, seeds or a declaration.",
            permission: .writesMeshNamespace, placement: .replicated,
            body: .binary(),
            responses: [.documentKnown, .documentAccepted()],
            handler: .task { api, call in
                let document = try call.request.body(upTo: FleetChange.byteCountMax)
                let isNew = try await api.fleetChanges.submit(document)
                return try .json(
                    FleetChangeStoredView(isNew: isNew), status: isNew ? .created : .ok)
            }),
    ]
}
