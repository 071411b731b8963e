// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshTrust
internal import NIOHTTP1

/// `/v1/enrolments`, `/v1/certificates` and `/v1/unlock`.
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

/// `/v1/root` and `/v1/secret`.
struct RootResource: Sendable {
    let root: TrustRoot

    func get() throws -> Response { try .json(root.current) }

    func put(_ call: Call) throws -> Response {
        let (view, isCurrent) = try root.adopt(
            try call.request.body(upTo: RootDocument.carriedBytesMax))
        return try .json(view, status: isCurrent ? .ok : .accepted)
    }

    func putSecret(_ call: Call) throws -> Response {
        let view = try root.adopt(secret: try call.request.body(upTo: SecretDocument.byteCount))
        return try .json(view, status: view.isNew ? .accepted : .ok)
    }
}
