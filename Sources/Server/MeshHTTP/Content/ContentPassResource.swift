// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import NIOHTTP1

/// Issues passes at `/v1/content/pass`, and accepts them under `/content/`. A pass is a short-lived
/// secret with which a browser can open published pages, but not use the API.
struct ContentPassResource {
    private struct View: Encodable {
        let v: Int = meshAPIVersion
        let pass: String?
        let origin: String?
        let obstacle: String?
        let pages: [String]
    }

    /// The query parameter and the cookie share this name.
    private static let name: String = "mesh_pass"

    let passes: ContentPasses
    let content: ContentService
    let tokens: TokenRegistry
    let configuration: APIConfiguration

    func post(_ call: Call) throws -> Response {
        var token: String?
        if case .token = call.access {
            guard let secret = Gatekeeper.secret(of: call.request) else {
                throw Problem.unauthorised
            }
            token = secret
        }
        let origins = SiteOrigins(configuration: configuration)
        let view = View(
            pass: configuration.contentOpen ? nil : passes.issue(for: token).secret,
            origin: origins.content(for: call.request),
            obstacle: origins.contentObstacle(for: call.request.authority)?.rawValue,
            pages: content.served.filter { Self.hasStartPage($0.value.active) }.keys.sorted())
        return try .json(view)
    }

    /// Moves a link's pass into a cookie, which the page's images and scripts then send too.
    ///
    /// - Returns: nil if the query has no pass.
    func redeem(_ request: Request) throws -> Response? {
        let parts: [Substring] = request.query.split(separator: "&")
        let prefix: String = "\(Self.name)="
        guard let part = parts.first(where: { $0.hasPrefix(prefix) }) else { return nil }
        let secret = String(part.dropFirst(prefix.count))
        guard try issuer(of: secret) != nil else {
            let reason: String = "this link has expired; open the page again from the console"
            return Response(error: Problem(.unauthorised, reason))
        }
        let query: String = parts.filter { !$0.hasPrefix(prefix) }.joined(separator: "&")
        let location: String = query.isEmpty ? request.path : "\(request.path)?\(query)"
        let seconds: Int64 = ContentPasses.lifetime.components.seconds
        // A strict cookie would be withheld if the console has another host name than the page.
        let cookie: String =
            "\(Self.name)=\(secret); Path=/content/; Max-Age=\(seconds); HttpOnly; SameSite=Lax"
        return Response(
            status: .seeOther,
            headers: [.location: location, .setCookie: cookie])
    }

    /// The client that was issued the pass in the request's cookie; nil without a valid pass.
    func issuer(ofCookieIn request: Request) throws -> Access? {
        guard !request.headers.has(.authorization), let cookies = request.headers[.cookie] else {
            return nil
        }
        for cookie in cookies.split(separator: ";") {
            let parts: [Substring] = cookie.drop { $0 == " " }.split(separator: "=")
            if parts.count == 2, parts[0] == Self.name { return try issuer(of: String(parts[1])) }
        }
        return nil
    }

    private static func hasStartPage(_ release: ServedRelease) -> Bool {
        release.file("index.html") != nil || release.file(FallbackPage.path) != nil
    }

    private func issuer(of secret: String) throws -> Access? {
        guard let pass = passes[secret] else { return nil }
        guard let token = pass.token else { return .local }
        return try tokens.token(withSecret: token).map { Access.token($0) }
    }
}

extension ContentPassResource {
    static let routes: [Route] = [
        Route(
            .POST, "/v1/content/pass",
            summary: "Get a pass with which a browser opens published pages.",
            permission: .readsContent, placement: .local, traits: [.unaudited],
            responses: [.ok(schema)],
            handler: .inline { .now(try $0.contentPass.post($1)) })
    ]

    private static let schema: Schema = .versioned(
        required: ["pages": .texts("The channels whose active release has a start page.")],
        optional: [
            "pass": .text("The value for `?mesh_pass=`. Absent if `content.open` is set."),
            "origin": .text("Where pages are served. Absent if they have the API's origin."),
            "obstacle": .text("`loopback` or `forwarded` if the caller may not reach `origin`."),
        ])
}
