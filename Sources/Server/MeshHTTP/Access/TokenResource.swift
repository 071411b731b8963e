// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import NIOHTTP1

/// `/v1/tokens` manages API tokens, and `/v1/session` stores one in a browser's cookie.
struct TokenResource: Sendable {
    /// The longest lifetime that browsers allow a cookie.
    private static let sessionSeconds: UInt64 = 400 * 86_400
    static let delegationPath: String = "/v1/tokens/delegated"

    let tokens: TokenRegistry

    func list(_ call: Call) throws -> Response {
        if call.site == "*" {
            return try .json(try tokens.page(after: call.request.parameter("after")))
        }
        return try .json(TokensView(tokens: try tokens.all(of: call.site)))
    }

    func post(_ call: Call) async throws -> Response {
        let wanted = try call.request.json(
            TokenView.self, members: ["name", "allow", "expires_ms", "hash"])
        return try .json(try await tokens.create(wanted, for: call.site), status: .created)
    }

    func patch(_ call: Call) async throws {
        let change: TokenChange = try call.request.json(
            TokenChange.self, members: ["allow", "expires_ms", "suspend"])
        try await tokens.amend(named: call.name, change, of: call.site)
    }

    func delegate(_ call: Call) throws -> Response {
        try call.refuseCookie()
        let wanted: DelegationRequest =
            try call.request.body.isEmpty
            ? DelegationRequest()
            : call.request.json(
                DelegationRequest.self,
                members: ["name", "allow", "ttl", "max_bytes", "rate", "previous"])
        return try .json(try tokens.delegate(wanted, by: call.access), status: .created)
    }

    func delete(_ call: Call) async throws {
        try await tokens.revoke(named: call.name, of: call.site)
    }

    /// A page cannot add a header when it displays content or follows events, so it needs a cookie.
    func beginSession(_ call: Call) throws -> Response {
        // A paired phone gets no cookie, because every page that this server hosts could use it.
        guard call.access.session == nil else {
            throw Problem.forbidden("a cookie would let published pages use this paired session")
        }
        // An open loopback needs no cookie.
        guard case .token(let token) = call.access, let secret = Gatekeeper.secret(of: call.request)
        else { return Response(status: .noContent) }
        let seconds = min(tokens.remainingSecondsMax(of: token) ?? .max, Self.sessionSeconds)
        return Self.setCookie(secret, seconds: seconds)
    }

    private static func setCookie(_ secret: String, seconds: UInt64) -> Response {
        let cookie =
            "\(Gatekeeper.cookie)=\(secret); Path=/; Max-Age=\(seconds); HttpOnly; SameSite=Strict"
        return Response(status: .noContent, headers: [.setCookie: cookie])
    }
}

extension TokenResource {
    static let routes: [Route] = [
        Route(
            .POST, "/v1/session",
            summary: "Store the token in a session cookie.",
            permission: .authenticated, placement: .local, traits: [.unaudited],
            responses: [.done],
            handler: .inline { .now(try $0.tokens.beginSession($1)) }),
        Route(
            .DELETE, "/v1/session",
            summary: "Clear the session cookie.",
            permission: .authenticated, placement: .local, traits: [.unaudited],
            responses: [.done],
            handler: .inline { _, _ in .now(setCookie("", seconds: 0)) }),
        Route(
            .GET, "/v1/tokens",
            summary: "List the tokens of a site, without their secrets.",
            permission: .adminSocket, placement: .site,
            parameters: [
                .query(
                    "site", "The site, or `*` for all. Default: the server's own site.",
                    schema: .string(matching: "(\\*|\(Syntax.name))")),
                .query(
                    "after", "With `site=*`: the `next` of the previous page.",
                    schema: .string(matching: Syntax.name)),
            ],
            responses: [.ok()],
            handler: .task { try $0.tokens.list($1) }),
        Route(
            .POST, "/v1/tokens",
            summary: "Create a token.",
            permission: .adminSocket, placement: .site,
            parameters: [.site],
            body: .json(AppSchemas.token),
            responses: [
                .json(
                    201, "The token with its secret, which is returned only once.",
                    schema: AppSchemas.token)
            ],
            handler: .task { try await $0.tokens.post($1) }),
        Route(
            .POST, "/v1/tokens/delegated",
            summary: "Issue a narrower, short-lived token. The caller needs `_delegate:w`.",
            permission: .authenticated, placement: .local, disk: .reads, traits: [.unaudited],
            body: .json(DelegationSchemas.request, limit: BodyLimit(bytes: 16 << 10)),
            responses: [.json(201, "The token with its secret.", schema: DelegationSchemas.token)],
            handler: .inline { .now(try $0.tokens.delegate($1)) }),
        Route(
            .PATCH, "/v1/tokens/\(.name)",
            summary: "Change a token's expiry or permissions, and keep its secret.",
            permission: .adminSocket, placement: .site,
            parameters: [.site],
            body: .json(AppSchemas.tokenChange),
            responses: [.done],
            handler: .action { try await $0.tokens.patch($1) }),
        Route(
            .DELETE, "/v1/tokens/\(.name)",
            summary: "Revoke a token on all servers of its site.",
            permission: .adminSocket, placement: .site,
            parameters: [.site],
            responses: [.done],
            handler: .action { try await $0.tokens.delete($1) }),
    ]
}
