// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshTrust
internal import NIOHTTP1

/// Approves new servers, lists their certificates, and unlocks their encrypted stores.
struct EnrolmentResource: Sendable {
    let enrolments: EnrolmentService

    func list() async throws -> Response {
        try .json(EnrolmentsView(waiting: await enrolments.waiting()))
    }

    func post(_ call: Call) throws -> Response {
        let isNew = try enrolments.approve(try call.request.body(upTo: Certificate.byteCountMax))
        return try .json(EnrolledView(isNew: isNew), status: isNew ? .created : .ok)
    }

    func allCertificates() throws -> Response { try .json(try enrolments.allCertificates()) }

    func certificates(_ server: Certificate) throws -> Response {
        try .json(try enrolments.certificates(of: server))
    }

    func unlock(_ server: Certificate, _ call: Call) async throws -> Response {
        let view = try await enrolments.unlock(server, from: call.request.parameter("from"))
        return try .json(view, status: .accepted)
    }

    func unlockCode(_ server: Certificate, _ call: Call) throws -> Response {
        let challenge: String = call.request.parameter("challenge") ?? ""
        return try .json(try enrolments.unlockCode(for: server, challenge: challenge))
    }
}

extension EnrolmentResource {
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
            handler: .task { try await $0.enrolments.unlock(try await $0.fleet.server($1), $1) }),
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
            handler: .task { try $0.enrolments.unlockCode(try await $0.fleet.server($1), $1) }),
        Route(
            .GET, "/v1/certificates",
            summary: "List all known certificates.",
            permission: .writes(Revocation.namespace),
            placement: .allShards { try await $0.certificates() },
            responses: [.ok()],
            handler: .task { api, _ in try api.enrolments.allCertificates() }),
        Route(
            .GET, "/v1/certificates/\(rest: .server)",
            summary: "Get the certificates of a server.",
            permission: .writes(Revocation.namespace), placement: .server,
            responses: [.ok()],
            handler: .task { try $0.enrolments.certificates(try await $0.fleet.server($1)) }),
        Route(
            .GET, "/v1/enrolments",
            summary: "List servers that are waiting for approval.",
            permission: .writesMeshNamespace, placement: .allShards { try await $0.enrolments() },
            disk: .respondsDespiteFailure,
            responses: [.ok()],
            handler: .task { api, _ in try await api.enrolments.list() }),
        Route(
            .POST, "/v1/enrolments",
            summary: "Submit a signed approval.",
            permission: .writesMeshNamespace, placement: .allShards { try await $0.approval() },
            body: .binary(),
            responses: [.documentKnown, .documentAccepted()],
            handler: .task { try $0.enrolments.post($1) }),
    ]
}
