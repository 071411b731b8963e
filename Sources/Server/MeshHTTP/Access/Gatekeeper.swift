// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer
internal import MeshReplication
internal import NIOCore
internal import NIOHTTP1

/// Authenticates requests, applies CORS, and refuses cross-site requests and DNS rebinding.
struct Gatekeeper: Sendable {
    let tokens: TokenRegistry
    let siteDirectory: SiteDirectory
    let audience: APIHandler.Audience
    let configuration: APIConfiguration

    /// - Parameter isForDisplay: true for published content, which pages of any origin may embed.
    func access(_ request: Request, isForDisplay: Bool = false) throws -> Access {
        if audience == .operators { return .admin }
        try checkHost(request)
        if !isForDisplay { try checkSite(request) }
        if let secret = Self.secret(of: request), let access = try identify(secret, in: request) {
            // Browsers send a host's cookies to all its ports.
            if audience == .pages, !isForDisplay, !request.headers.has(.authorization),
                access.operatorRight != nil
            {
                throw Problem(.unauthorised, "a published page cannot use an operator's cookie")
            }
            return access
        }
        // An invalid cookie is ignored, but an invalid `Authorization` header is an error.
        if request.headers.has(.authorization) { throw Problem.unauthorised }
        guard request.isFromThisHost else { throw Problem.unauthorised }
        if configuration.loopbackNeedsToken {
            throw Self.secret(of: request) == nil ? Problem.localTokenMissing : Problem.unauthorised
        }
        return .local
    }

    /// Whether an access decision holds until tokens or policies change. It does not if it ignored
    /// an invalid cookie or allowed another server's origin, as those can change at any time.
    func isCacheable(_ access: Access, for request: Request) -> Bool {
        // A replayed response would bypass the token's own rate, and displace those of tills.
        if access.limits != nil { return false }
        if case .local = access, Self.secret(of: request) != nil { return false }
        return request.headers[.origin].map { configuration.origins.contains($0) } ?? true
    }

    /// Finds a secret's token and caches it for the connection. Call `checkHost` first.
    private func identify(_ secret: String, in request: Request) throws -> Access? {
        if let known = (request.peer.handlerState as? ConnectionAuth)?.access(for: secret) {
            return known
        }
        let validity: AccessValidity? = tokens.validity
        guard let token = try lookUp(secret) else { return nil }
        // Pages on the console's origin could steal a persistent session from its storage.
        if configuration.sharesOrigin, Access.token(token).session?.isPersistent == true {
            throw Problem(.unauthorised, "this session works only at servers with content.listen")
        }
        request.peer.handlerState = ConnectionAuth(
            authority: request.authority,
            credential: validity.map {
                ConnectionAuth.Credential(
                    secret: Array(secret.utf8), access: .token(token), validity: $0)
            })
        return .token(token)
    }

    /// Throws a `Problem` if the token cannot be checked yet, which counts as a failed attempt.
    private func lookUp(_ secret: String) throws -> AppToken? {
        do { return try tokens.token(withSecret: secret) } catch let error as MeshError {
            throw Problem(error.code, error.description)
        }
    }

    /// The cookie that holds a token. It is `HttpOnly` and `SameSite=Strict`.
    static let cookie = "mesh_token"

    /// The token's secret, from the `Authorization` header or else from the cookie.
    static func secret(of request: Request) -> String? {
        if let header = request.headers[.authorization] {
            let isBearer: Bool =
                header.hasPrefix("Bearer ") || header.lowercased().hasPrefix("bearer ")
            return isBearer ? String(header.utf8.dropFirst(7)) : nil
        }
        return request.headers[.cookie]?.split(separator: ";").lazy
            .map { $0.drop { $0 == " " } }.first { $0.hasPrefix(cookie + "=") }
            .map { String($0.dropFirst(cookie.utf8.count + 1)) }
    }

    /// Refuses an unknown `Host` (DNS rebinding) and an `Origin` that is not allowed (CSRF).
    func checkHost(_ request: Request) throws {
        let authority = request.authority
        if (request.peer.handlerState as? ConnectionAuth)?.authority != authority {
            try Self.check(authority, isAmong: configuration.acceptedHosts)
            request.peer.handlerState = ConnectionAuth(authority: authority)
        }
        guard let origin = request.headers[.origin], try allowedOrigin(request) == nil else {
            return
        }
        let stripped = origin.split(separator: "/", omittingEmptySubsequences: true).last ?? ""
        guard origin != "null", stripped == authority else { throw Problem.originRefused }
    }

    /// Accepts addresses and `localhost` besides the names. A wildcard matches one label.
    static func check(_ authority: String, isAmong names: [String]) throws {
        let host = Self.host(of: authority)
        let isAddress =
            (try? SocketAddress(ipAddress: host, port: 0)) != nil || host == "localhost"
        guard isAddress || names.contains(host) || names.contains("*" + host.drop { $0 != "." })
        else {
            throw Problem(
                .hostRefused, "'\(host)' is not a name of this server (set http.hosts to add one)")
        }
    }

    /// Refuses embedding by other origins as an image, script or frame. Browsers send no `Origin`
    /// for those, but they do send `Sec-Fetch-Site` (W3C Fetch Metadata).
    private func checkSite(_ request: Request) throws {
        guard let site = request.headers[.secFetchSite], try allowedOrigin(request) == nil else {
            return
        }
        guard ["same-origin", "none"].contains(site) else { throw Problem.originRefused }
    }

    static func host(of authority: String) -> String {
        if authority.hasPrefix("["), let end = authority.firstIndex(of: "]") {
            return String(authority[authority.index(after: authority.startIndex)..<end])
        }
        return String(authority.split(separator: ":").first ?? "").lowercased()
    }

    // MARK: CORS

    /// The request's origin, if it is allowed. Besides `http.origins`, the site's other servers are
    /// allowed for public routes and with `Authorization`, which no browser adds by itself.
    private func allowedOrigin(_ request: Request) throws -> String? {
        guard let origin = request.headers[.origin] else { return nil }
        if configuration.origins.contains(origin) { return origin }
        let isExplicit = request.headers.has(.authorization) || request.method == .OPTIONS
        let isContent: Bool =
            request.path.hasPrefix("/content/") && [.GET, .HEAD].contains(request.method)
        let isOpen = RouteTable.isPublic(request) || (isContent && configuration.contentOpen)
        guard isExplicit || isOpen else { return nil }
        let isOfSite: Bool = SiteOrigins(configuration: configuration).contains(
            origin, urls: try siteDirectory.urls(), authority: request.authority)
        return isOfSite ? origin : nil
    }

    func crossOriginFields(_ request: Request) throws -> Fields {
        if configuration.origins.isEmpty, !request.headers.has(.origin) { return [:] }
        guard let origin = try allowedOrigin(request) else { return [.vary: "Origin"] }
        var fields: Fields = [
            .vary: "Origin", .accessControlAllowOrigin: origin,
            .accessControlExposeHeaders: """
            ETag, Mesh-Siblings, Mesh-Author, Mesh-Cursor, Retry-After, Mesh-Release, \
            Mesh-Warning, Mesh-Warnings, Location, Preference-Applied, Accept-Ranges, Content-Range, \
            Mesh-Partial, Mesh-Expires, Mesh-Writes, Mesh-Numbers, Mesh-Writer, Mesh-Replayed
            """,
        ]
        // Pages of the site's other servers must bring a token, never a cookie. Their probes ask
        // for credentials only because a browser has separate connections for such requests.
        if configuration.origins.contains(origin) || request.path == "/livez" {
            fields[.accessControlAllowCredentials] = "true"
        }
        return fields
    }

    /// The headers of the response to a CORS preflight; nil for any other request.
    func preflight(_ request: Request) throws -> Fields? {
        guard audience != .operators, request.method == .OPTIONS,
            request.headers[.accessControlRequestMethod] != nil
        else { return nil }
        try checkHost(request)
        return [
            .accessControlAllowMethods: "GET, HEAD, PUT, POST, PATCH, DELETE",
            .accessControlAllowHeaders: "Authorization, Cache-Control, Content-Type, "
                + HeaderCheck.names.joined(separator: ", "),
            .accessControlMaxAge: "600",
        ]
    }

    /// These headers keep a response from running as a page of this origin or being embedded in
    /// another. Clients can store any value, including `text/html`.
    static let sandboxHeaders: Fields = [
        .contentSecurityPolicy: "default-src 'none'; frame-ancestors 'none'; sandbox",
        .crossOriginResourcePolicy: "same-origin",
        .xContentTypeOptions: "nosniff",
    ]
}

extension Request {
    /// Whether it came on loopback, and does not declare that a proxy has forwarded it.
    var isFromThisHost: Bool {
        peer.isLoopback && !FieldName.proxyHeaders.contains { headers.has($0) }
    }
}
