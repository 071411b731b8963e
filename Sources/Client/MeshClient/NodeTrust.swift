// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

/// Certificates, approvals, revocations and key rotation.
extension NodeClient {
    /// Every revocation that the node holds.
    public func revocations() async throws -> RevocationsView { try await get("/v1/revocations") }

    /// The certificates of a server, the newest first, as the node has them.
    public func certificates(_ subject: String) async throws -> CertificatesView {
        try await get("/v1/certificates/\(Path.escape(subject))")
    }

    /// Every certificate that the node has.
    public func allCertificates() async throws -> AllCertificatesView {
        try await get("/v1/certificates")
    }

    /// Previews the revocation of a server.
    ///
    /// - Parameter since: writes from this time on would be void, in milliseconds since 1970.
    public func revocationPlan(
        _ subject: String, since: UInt64? = nil
    ) async throws -> RevocationPlanView {
        let query = since.map { "?since=\($0)" } ?? ""
        return try await get("/v1/revocations/\(Path.escape(subject))\(query)")
    }

    /// Submits a signed revocation.
    public func revoke(_ document: [UInt8]) async throws -> RevokedView {
        try await submit(document, "POST", to: "/v1/revocations")
    }

    /// The hosts that have connected to the node and await approval.
    public func enrolments() async throws -> EnrolmentsView { try await get("/v1/enrolments") }

    /// Submits an approved certificate.
    public func approve(_ certificate: [UInt8]) async throws -> EnrolledView {
        try await submit(certificate, "POST", to: "/v1/enrolments")
    }

    /// Lets a locked server fetch its escrowed storage key from the node. Needs the admin socket.
    ///
    /// - Parameter host: the address from which it connects; required if there are several.
    public func unlock(_ subject: String, from host: String? = nil) async throws -> UnlockView {
        let query = host.map { "?from=\(Path.escape($0))" } ?? ""
        return try await post("/v1/unlock/\(Path.escape(subject))\(query)")
    }

    /// The challenge of a locked server. A server that is not locked does not have this route.
    package func lockStatus() async throws -> LockView { try await get("/v1/lock") }

    /// Asks a server that escrows the key of `server` for a code; only over the admin socket.
    package func unlockCode(for server: String, challenge: String) async throws -> String {
        let path = "/v1/unlock-codes/\(Path.escape(server))?challenge=\(Path.escape(challenge))"
        let body: UnlockCodeBody = try await post(path)
        return body.code
    }

    /// Gives a code to the locked server, which then starts.
    package func unlock(code: String) async throws -> LockView {
        try await send(APICall("POST", "/v1/lock", encoding: UnlockCodeBody(code: code)))
    }

    package func tlsCertificates(after site: String?) async throws -> TLSCertificatesView {
        try await get(
            "/v1/tls-certificates" + (site.map { "?after=\(Path.escape($0))" } ?? ""))
    }

    /// Stores a renewal, which then replicates to the site. Needs the admin socket.
    package func submit(_ renewal: TLSRenewalView, site: String) async throws {
        let path: String = "/v1/tls-renewals?site=\(Path.escape(site))"
        _ = try await connection.perform(APICall("POST", path, encoding: renewal))
    }

    package func publicCertificate(site: String) async throws -> PublicCertificateView {
        try await get("/v1/public-certificate?site=\(Path.escape(site))")
    }

    /// Sends a public certificate to a site, or with nil removes it. Needs the admin socket.
    package func setPublicCertificate(_ request: PublicCertificateRequest?, site: String)
        async throws
    {
        let path: String = "/v1/public-certificate?site=\(Path.escape(site))"
        var call = APICall(method: "DELETE", path: path)
        if let request { call = try APICall("PUT", path, encoding: request) }
        _ = try await connection.perform(call)
    }

    /// The node's current root document.
    public func root() async throws -> RootView { try await get("/v1/root") }

    /// Like `root` or `submit(root:)`, but the response may omit the root document's allowlist.
    package func minimalRoot(submitting body: [UInt8] = []) async throws -> RootView {
        let minimal: [(String, String)] = [("Prefer", "return=minimal")]
        return try await submit(body, body.isEmpty ? "GET" : "PUT", to: "/v1/root", with: minimal)
    }

    /// Submits a new version of the root document.
    public func submit(root document: [UInt8]) async throws -> RootView {
        try await submit(document, "PUT", to: "/v1/root")
    }

    /// Submits a rotation of the mesh secret. Needs the admin socket.
    public func submit(secret document: [UInt8]) async throws -> SecretView {
        try await submit(document, "PUT", to: "/v1/secret")
    }

    func submit<View: Decodable>(
        _ document: [UInt8], _ method: String, to path: String, with extra: [(String, String)] = []
    ) async throws -> View {
        let fields: [(String, String)] = extra + [("Content-Type", "application/octet-stream")]
        return try await send(APICall(method: method, path: path, headers: fields, body: document))
    }
}
