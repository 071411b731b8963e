// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshTrust
internal import NIOHTTP1

/// Approves new servers, lists their certificates, and unlocks their encrypted stores.
enum EnrolmentResource {
    static let routes: [Route] = [
        Route(
            .POST, "/v1/unlock/\(rest: .server)",
            summary: "Release the escrowed key of a locked server.",
            permission: .adminSocket, placement: .server, disk: .reads,
            parameters: [
                .query(
                    "from", "The host that may receive the key.",
                    schema: ["type": "string", "minLength": 1])
            ],
            responses: [.json(202, "The server receives the key at its next request.")],
            handler: .task { api, call in
                let view = try await api.enrolments.unlock(
                    try await api.fleet.server(call), from: call.request.parameter("from"))
                return try .json(view, status: .accepted)
            }),
        Route(
            .POST, "/v1/unlock-codes/\(rest: .server)",
            summary: "Issue a one-time code for a locked server that is offline.",
            permission: .adminSocket, placement: .server, disk: .reads,
            parameters: [
                .query(
                    "challenge", "The digits that the locked server shows.",
                    schema: ["type": "string", "minLength": 1])
            ],
            responses: [.ok()],
            handler: .task { api, call in
                let server: Certificate = try await api.fleet.server(call)
                let challenge: String = call.request.parameter("challenge") ?? ""
                return try .json(try api.enrolments.unlockCode(for: server, challenge: challenge))
            }),
        Route(
            .GET, "/v1/certificates",
            summary: "List all known certificates.",
            permission: .writes(Revocation.namespace),
            placement: .allShards { try await $0.certificates() },
            responses: [.ok()],
            handler: .task { api, _ in try .json(try api.enrolments.allCertificates()) }),
        Route(
            .GET, "/v1/certificates/\(rest: .server)",
            summary: "Get the certificates of a server.",
            permission: .writes(Revocation.namespace), placement: .server,
            responses: [.ok()],
            handler: .task {
                try .json(try $0.enrolments.certificates(of: try await $0.fleet.server($1)))
            }),
        Route(
            .GET, "/v1/enrolments",
            summary: "List servers that are waiting for approval.",
            permission: .writesMeshNamespace, placement: .allShards { try await $0.enrolments() },
            disk: .respondsDespiteFailure,
            responses: [.ok()],
            handler: .task { api, _ in
                try .json(EnrolmentsView(waiting: await api.enrolments.waiting()))
            }),
        Route(
            .POST, "/v1/enrolments",
            summary: "Submit a signed approval.",
            permission: .writesMeshNamespace, placement: .allShards { try await $0.approval() },
            body: .binary(),
            responses: [.documentKnown, .documentAccepted()],
            handler: .task { api, call in
                let document = try call.request.body(upTo: Certificate.byteCountMax)
                let isNew = try api.enrolments.approve(document)
                return try .json(EnrolledView(isNew: isNew), status: isNew ? .created : .ok)
            }),
    ]
}
