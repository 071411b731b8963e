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
    let remote: RemoteInquiries
    let activity: ActivityService
    let configuration: APIConfiguration
    /// A link avoids the site's shared address, because no other server knows its code.
    let sharedAddress: String?

    func create(_ call: Call) async throws -> Response {
        try call.refuseCookie()
        var request: PairingRequest = try call.request.json(
            PairingRequest.self, members: ["name", "allow", "days", "link_seconds", "url"])
        let secret: (code: String, hash: [UInt8]) = PairingService.newCode()
        let offer: PairingOffer
        if let site = try Call.site(call.site), remote.isRemote(site) {
            guard call.access.isAdmin else {
                throw Problem.forbidden("only the admin socket manages another site's sessions")
            }
            // Somebody still has to send the link to the shop.
            request.linkSeconds = request.linkSeconds ?? PairingService.linkSecondsMax
            offer = try await remote.offerPairing(request, codeHash: secret.hash, at: site)
        } else {
            let page: String? = call.request.headers[.origin].flatMap {
                $0.hasSuffix("://" + call.request.authority) ? $0 : nil
            }
            offer = try localOffer(request, codeHash: secret.hash, by: call.access, page: page)
        }
        let links: [PairingView.Link] = try offer.origins.prefix(PairingAddresses.countMax).map {
            origin in
            // Browsers send no fragment, so the code reaches no log, proxy or Referer. `/ui/`
            // redirects to `/ui`, which has a different opener policy. A page that opens the
            // link cannot match both, so it loses its reference to the tab.
            let url: String = "\(origin)/ui/#pair=\(secret.code)"
            guard let rows = QRCode.rows(of: url) else {
                throw Problem(.badHost, "the address is too long for a QR code")
            }
            return PairingView.Link(url: url, qr: rows)
        }
        return try .json(
            PairingView(session: offer.session, links: links, linkSeconds: offer.linkSeconds),
            status: .created)
    }

    /// The centre acts as the admin, because it may create this site's tokens in any case.
    func serveCentre() {
        remote.responder.servePairing { try localOffer($0, codeHash: $1, by: .admin, page: nil) }
    }

    private func localOffer(
        _ request: PairingRequest, codeHash: [UInt8], by access: Access, page: String?
    ) throws -> PairingOffer {
        let own = OwnAddresses(configuration: configuration, virtualIP: sharedAddress)
        // Public names come first, because a phone opens them without a warning.
        let named: [String] = own.reachableHosts.isEmpty ? [] : configuration.publicNames.ownHosts
        let addresses = PairingAddresses(
            advertised: named.map { own.url(of: $0) } + own.advertisedURLs,
            names: configuration.acceptedHosts)
        return try service.offer(
            request, codeHash: codeHash, by: access, isPersistent: !configuration.sharesOrigin
        ) { try addresses.origins(wanted: request.url, page: page) }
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

    func revoke(_ call: Call) async throws {
        try call.refuseCookie()
        try await service.revoke(named: call.name, of: call.site, as: call.access)
    }
}

extension PairingResource {
    static let routes: [Route] = [
        Route(
            .POST, "/v1/pairings",
            summary: "Create a single-use link that starts a read-only session on a phone.",
            permission: .operatorGrant(.read), placement: .site,
            parameters: [.site],
            body: .json(PairingSchemas.request),
            responses: [.json(201, "The link and its QR code.", schema: PairingSchemas.pairing)],
            handler: .task { try await $0.pairings.create($1) }),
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
            handler: .action { try await $0.pairings.revoke($1) }),
        Route(
            .POST, "/v1/pair",
            summary: "Exchange the code of a pairing link for a session.",
            permission: .anybody, placement: .local, traits: [.unaudited],
            body: .json(PairingSchemas.redemption, limit: BodyLimit(bytes: 1024)),
            responses: [.json(201, "The session's token.", schema: AppSchemas.token)],
            handler: .task { try await $0.pairings.redeem($1) }),
    ]
}
