// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshReplication
internal import MeshStore
internal import MeshTrust
internal import NIOCore
internal import NIOHTTP1

/// How apps find the servers of their site, and what lets them in.
extension Routes {
    /// The servers of this site with the addresses at which apps reach them: this one first, then
    /// those that are there.
    func servers() async throws -> Response {
        let (own, site) = (node.certificate.node, node.certificate.ticket.site)
        let members = await node.snapshot().members
        let addresses = try store.appAddresses()
        let servers = try store.certificates().filter {
            $0.ticket.site == site && !store.isRevoked($0)
        }.map { certificate in
            let node = certificate.node
            let state = node == own ? .alive : members[node]?.state ?? .away
            return ServerView(
                server: certificate.ticket.node, state: state.rawValue,
                urls: addresses[node]?.urls ?? [], here: node == own)
        }.filter { $0.state != Member.State.left.rawValue }
        func rank(_ view: ServerView) -> (Int, String) {
            let states = [Member.State.alive, .suspect].map(\.rawValue)
            return (view.here ? 0 : 1 + (states.firstIndex(of: view.state) ?? 2), view.server)
        }
        return try Self.json(
            ServersView(site: site, servers: servers.sorted { rank($0) < rank($1) }))
    }

    // MARK: For whoever watches

    /// Whether the server works at all: one whose engine does not answer is to be started again.
    func lives() async -> Response {
        let (answers, answer) = AsyncStream.makeStream(of: Bool.self)
        // Nobody waits for an engine that never answers.
        Task {
            _ = await node.neighbours()
            answer.yield(true)
        }
        let timer = Task {
            try? await Task.sleep(for: Self.patience)
            answer.yield(false)
        }
        defer { timer.cancel() }
        let isAlive = await answers.first { _ in true } ?? false
        return isAlive ? Self.plain("ok\n") : Self.unwell("the engine does not answer")
    }

    private static let patience = Duration.seconds(5)

    /// Whether apps had better use this server or another.
    func isReady() async -> Response {
        await node.obstacle().map(Self.unwell) ?? Self.plain("ok\n")
    }

    private static func unwell(_ why: String) -> Response {
        var response = plain(why + "\n")
        response.status = .serviceUnavailable
        return response
    }

    // MARK: Tokens

    private func site(_ call: Call) throws -> String {
        try Self.site(call.request.parameter("site")) ?? store.site
    }

    func tokens(_ call: Call) throws -> Response {
        let names = Dictionary(
            try store.certificates().map { ($0.node, "\($0.ticket.site)/\($0.ticket.node)") },
            uniquingKeysWith: { first, _ in first })
        let views = try store.tokens(of: try site(call)).all.map { token, author in
            TokenView(
                name: token.name, allow: token.grants.map(\.text),
                expiresMs: token.expires == 0 ? nil : token.expires,
                madeAt: names[author] ?? "\(author)")
        }
        return try Self.json(TokensView(tokens: views))
    }

    func makeToken(_ call: Call) async throws -> Response {
        let wanted = try call.request.json(
            TokenView.self, members: ["name", "allow", "expires_ms"])
        let grants = wanted.allow.compactMap { AppGrant($0) }
        guard Name.isValid(wanted.name), grants.count == wanted.allow.count,
            (1...AppToken.grantsMax).contains(grants.count)
        else {
            throw Problem(
                .badToken, "a token has a name and 1 to \(AppToken.grantsMax) grants: orders:w")
        }
        let secret = try await store.makeToken(
            wanted.name, grants, expires: wanted.expiresMs ?? 0, of: try site(call))
        return try Self.json(
            TokenView(
                name: wanted.name, allow: grants.map(\.text), expiresMs: wanted.expiresMs,
                secret: secret), status: .created)
    }

    func revokeToken(_ call: Call) async throws -> Response {
        guard try await store.revokeTokens(named: call.name, of: try site(call)) else {
            throw Problem.notFound("no token '\(call.name)'")
        }
        return Response(status: .noContent)
    }

    // MARK: Browsers

    /// Has a browser bring the token by itself from now on: where a page shows content or follows
    /// events it cannot add a header.
    func beginSession(_ call: Call) throws -> Response {
        guard case .token(let token) = call.access,
            let secret = Gatekeeper.secret(of: call.request)
        else {
            // On the server's own host nobody needs one.
            return Response(status: .noContent)
        }
        let left =
            token.expires == 0
            ? nil : (token.expires - min(token.expires, store.milliseconds)) / 1000
        return Response(
            status: .noContent,
            headers: [
                .setCookie: Self.cookie(secret, seconds: min(left ?? .max, Self.sessionSeconds))
            ])
    }

    func endSession() -> Response {
        Response(status: .noContent, headers: [.setCookie: Self.cookie("", seconds: 0)])
    }

    /// Browsers keep no cookie longer.
    private static let sessionSeconds: UInt64 = 400 * 86_400

    private static func cookie(_ secret: String, seconds: UInt64) -> String {
        "\(Gatekeeper.cookie)=\(secret); Path=/; Max-Age=\(seconds); HttpOnly; SameSite=Strict"
    }

    /// The module for pages: what it does is told in its own text.
    static let clientModule: Response = {
        let bytes = PackageResources.client_js
        return Response(
            status: .ok,
            headers: [
                .contentType: "text/javascript; charset=utf-8", .cacheControl: "no-cache",
                .eTag: "\"\(meshVersion)-\(bytes.count)\"",
            ], body: .bytes(ByteBuffer(bytes: bytes)))
    }()
}
