// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshTrust
internal import NIOHTTP1

/// `/v1/revocations`: the signed documents that exclude a server from the mesh.
struct RevocationResource: Sendable {
    let revocations: RevocationRegistry

    func list() throws -> Response { try .json(try revocations.all()) }

    func post(_ call: Call) async throws -> Response {
        let document = try call.request.body(upTo: Revocation.byteCountMax)
        let isNew = try await revocations.apply(document)
        return try .json(RevokedView(isNew: isNew), status: isNew ? .created : .ok)
    }

    func plan(_ server: Certificate, _ call: Call, peers: [PeerView]) throws -> Response {
        let since = try call.request.parameter("since").map { text throws in
            guard let time = UInt64(text) else {
                throw Problem(.badSince, "since must be milliseconds since 1970, not '\(text)'")
            }
            return time
        }
        return try .json(try revocations.plan(for: server, among: peers, since: since))
    }
}

extension RevocationResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/revocations",
            summary: "List revocations.",
            permission: .reads(Revocation.namespace), placement: .replicated,
            responses: [.ok()],
            handler: .task { api, _ in try api.revocations.list() }),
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
                try api.revocations.plan(
                    try await api.fleet.server(call), call,
                    peers: try await api.fleet.service.peers().peers)
            }),
        Route(
            .POST, "/v1/revocations",
            summary: "Submit a signed revocation.",
            permission: .writes(Revocation.namespace), placement: .revocation,
            body: .binary(),
            responses: [.documentKnown, .documentAccepted()],
            handler: .task { try await $0.revocations.post($1) }),
    ]
}
