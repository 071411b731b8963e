// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshTrust
internal import NIOHTTP1

/// `/v1/revocations`: the signed documents that exclude a server from the mesh.
enum RevocationResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/revocations",
            summary: "List revocations.",
            permission: .reads(Revocation.namespace), placement: .replicated,
            responses: [.ok()],
            handler: .task { api, _ in try .json(try api.revocations.all()) }),
        Route(
            .GET, "/v1/revocations/\(rest: .server)",
            summary: "Preview which writes a revocation of a server would keep.",
            permission: .writes(Revocation.namespace), placement: .server,
            parameters: [
                .query(
                    "since", "Milliseconds since 1970.", schema: .string(matching: "[0-9]{1,15}"))
            ],
            responses: [.ok()],
            handler: .task { api, call in
                let server: Certificate = try await api.fleet.server(call)
                let peers: [PeerView] = try await api.fleet.service.peers().peers
                let since = try call.request.parameter("since").map { text throws in
                    guard let time = UInt64(text) else {
                        throw Problem(
                            .badSince, "since must be milliseconds since 1970, not '\(text)'")
                    }
                    return time
                }
                return try .json(try api.revocations.plan(for: server, among: peers, since: since))
            }),
        Route(
            .POST, "/v1/revocations",
            summary: "Submit a signed revocation.",
            permission: .writes(Revocation.namespace), placement: .revocation,
            body: .binary(),
            responses: [.documentKnown, .documentAccepted()],
            handler: .task { api, call in
                let document = try call.request.body(upTo: Revocation.byteCountMax)
                let isNew = try await api.revocations.apply(document)
                return try .json(RevokedView(isNew: isNew), status: isNew ? .created : .ok)
            }),
    ]
}
