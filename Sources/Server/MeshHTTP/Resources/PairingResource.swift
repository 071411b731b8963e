// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshReplication
internal import NIOHTTP1

/// Signs a phone in to the console. `/v1/pairings` makes a QR link with a single-use code, which
/// the phone exchanges for a read-only token at `/v1/pair`.
struct PairingResource: Sendable {
    private struct Redemption: Decodable {
        let code: String
    }

    let service: PairingService
    let activity: ActivityService
    let configuration: APIConfiguration
    /// A link avoids the site's shared address, because no other server knows its code.
    let sharedAddress: String?

    func offer(_ call: Call) throws -> Response {
        try call.refuseCookie()
        let request: PairingRequest = try call.request.json(
            PairingRequest.self, members: ["name", "allow", "days", "link_seconds", "url"])
        let own = OwnAddresses(configuration: configuration, virtualIP: sharedAddress)
        let addresses = PairingAddresses(
            advertised: own.advertisedURLs, names: configuration.acceptedHosts)
        let page: String? = call.request.headers[.origin].flatMap {
            $0.hasSuffix("://" + call.request.authority) ? $0 : nil
        }
        let view: PairingView = try service.createCode(
            request, by: call.access, isPersistent: !configuration.sharesOrigin
        ) { code in
            try addresses.origins(wanted: request.url, page: page).map { origin in
                // Browsers send no fragment, so the code reaches no log, proxy or Referer. `/ui/`
                // redirects to `/ui`, which has a different opener policy. A page that opens the
                // link cannot match both, so it loses its reference to the tab.
                let url: String = "\(origin)/ui/#pair=\(code)"
                guard let rows = QRCode.rows(of: url) else {
                    throw Problem(.badHost, "the address is too long for a QR code")
                }
                return PairingView.Link(url: url, qr: rows)
            }
        }
        return try .json(view, status: .created)
    }

    func redeem(_ call: Call) async throws -> Response {
        let code: String = try call.request.json(Redemption.self, members: ["code"]).code
        let (token, access) = try await service.redeem(code)
        activity.audit("POST /v1/pair", by: access, from: call.request.peer.address)
        return try .json(token, status: .created)
    }

    func list(_ call: Call) throws -> Response {
        try .json(SessionsView(sessions: try service.sessions(of: call.site, as: call.access)))
    }

    func revoke(_ call: Call) async throws -> Response {
        try call.refuseCookie()
        try await service.revoke(named: call.name, of: call.site, as: call.access)
        return Response(status: .noContent)
    }
}

extension PairingResource {
    static let routes: [Route] = [
        Route(
            .POST, "/v1/pairings",
            summary: "Create a single-use link that starts a read-only session on a phone.",
            permission: .operatorGrant(.read), placement: .local,
            body: .json(PairingSchemas.request),
            responses: [.json(201, "The link and its QR code.", schema: PairingSchemas.pairing)],
            handler: .task { try $0.pairings.offer($1) }),
        Route(
            .GET, "/v1/pairings",
            summary: "List the sessions that the caller may revoke.",
            permission: .operatorGrant(.read), placement: .site,
            parameters: [.site],
            responses: [.ok(PairingSchemas.sessions)],
            handler: .task { try $0.pairings.list($1) }),
        Route(
            .DELETE, "/v1/pairings/\(.name)",
            summary: "Revoke a session, or cancel its unused link.",
            permission: .authenticated, placement: .site,
            parameters: [.site],
            responses: [.done],
            handler: .task { try await $0.pairings.revoke($1) }),
        Route(
            .POST, "/v1/pair",
            summary: "Exchange the code of a pairing link for a session.",
            permission: .anybody, placement: .local, traits: [.unaudited],
            body: .json(PairingSchemas.redemption, limit: BodyLimit(bytes: 1024)),
            responses: [.json(201, "The session's token.", schema: AppSchemas.token)],
            handler: .task { try await $0.pairings.redeem($1) }),
    ]
}
