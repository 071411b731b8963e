// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshTrust
internal import NIOHTTP1

/// `/v1/enrolments`, `/v1/certificates`, `/v1/unlock` and `/v1/unlock-codes`.
struct EnrolmentResource: Sendable {
    let enrolments: EnrolmentDesk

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
            placement: .gathered { try await $0.certificates() },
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
            permission: .writesMesh, placement: .gathered { try await $0.enrolments() },
            disk: .diagnostics,
            responses: [.ok()],
            handler: .task { api, _ in try await api.enrolments.list() }),
        Route(
            .POST, "/v1/enrolments",
            summary: "Submit a signed approval.",
            permission: .writesMesh, placement: .gathered { try await $0.approval() },
            body: .binary(),
            responses: [.documentKnown, .documentAccepted()],
            handler: .task { try $0.enrolments.post($1) }),
    ]
}

/// `/v1/revocations`.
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

/// `/v1/root` and `/v1/secret`.
struct RootResource: Sendable {
    let root: TrustRoot

    func get(_ call: Call) throws -> Response {
        try .json(root.current(isMinimal: call.prefersMinimal), headers: headers(for: call))
    }

    func put(_ call: Call) throws -> Response {
        let (view, isCurrent) = try root.adopt(
            try call.request.body(upTo: RootDocument.carriedBytesMax),
            isMinimal: call.prefersMinimal)
        return try .json(view, status: isCurrent ? .ok : .accepted, headers: headers(for: call))
    }

    private func headers(for call: Call) -> Fields {
        call.prefersMinimal ? [.preferenceApplied: "return=minimal"] : [:]
    }

    func putSecret(_ call: Call) throws -> Response {
        let view = try root.adopt(secret: try call.request.body(upTo: SecretDocument.byteCount))
        return try .json(view, status: view.isNew ? .accepted : .ok)
    }
}

extension RootResource {
    private static let prefer: Parameter = .header(
        "Prefer", "With `return=minimal`, the response has no retained signatures.",
        schema: .anyText)

    static let routes: [Route] = [
        Route(
            .GET, "/v1/root",
            summary: "Get the root document.",
            permission: .readsMesh, placement: .replicated,
            parameters: [prefer],
            responses: [.ok()],
            handler: .task { try $0.root.get($1) }),
        Route(
            .PUT, "/v1/root",
            summary: "Submit the next version of the root document.",
            permission: .writesMesh, placement: .replicated,
            parameters: [prefer],
            body: .binary(limit: .root),
            responses: [.documentKnown, .documentAccepted(202)],
            handler: .task { try $0.root.put($1) }),
        Route(
            .PUT, "/v1/secret",
            summary: "Submit a new mesh secret.",
            permission: .adminSocket, placement: .replicated,
            body: .binary(),
            responses: [.documentKnown, .documentAccepted(202)],
            handler: .task { try $0.root.putSecret($1) }),
    ]
}
