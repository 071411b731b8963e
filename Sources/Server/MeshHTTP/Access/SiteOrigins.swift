// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer

/// The web origins under which the servers of this site serve pages and the API.
struct SiteOrigins {
    /// Why a client of the API may be unable to reach the content port.
    enum Obstacle: String {
        /// The port accepts only connections from the server's own host.
        case loopback
        /// The client came through a tunnel or proxy, which may not forward that port.
        case forwarded
    }

    private static let forwardedProto: FieldName = FieldName("X-Forwarded-Proto")

    let configuration: APIConfiguration

    private var scheme: String { configuration.scheme }
    private var apiListener: Address? { configuration.address(for: .apps) }
    private var contentListener: Address? { configuration.address(for: .content) }

    /// Whether a page of this origin came from a server of the site, by an address or by a name in
    /// `http.hosts` or the certificate. The others are assumed to use this one's port for content.
    ///
    /// - Parameters:
    ///   - urls: what the site's servers advertise.
    ///   - authority: the name by which the page calls this server.
    func contains(_ origin: String, urls: [String], authority: String) -> Bool {
        if isListed(origin, urls: urls, authority: authority) { return true }
        guard configuration.hasPagePort, let (scheme, page) = Self.parts(of: origin) else {
            return false
        }
        // A page port counts if the API port that it belongs to does.
        let apis: [String] = (urls + configuration.origins + [scheme + authority]).compactMap {
            Self.parts(of: $0).map { "\($0.scheme)\($0.address)" }
        }
        return PagePort.apiPorts(of: page.port).contains {
            isListed("\(scheme)\(page.host):\($0)", urls: apis, authority: authority)
        }
    }

    private func isListed(_ origin: String, urls: [String], authority: String) -> Bool {
        // Browsers leave out the default port of a scheme.
        let spellings: [String] = [origin, origin + (origin.hasPrefix("https:") ? ":443" : ":80")]
        if urls.contains(where: spellings.contains) { return true }
        guard let page = spellings.compactMap(address(of:)).first else { return false }
        let servers: [Address] = urls.compactMap(address(of:))
        let isNamed: Bool = configuration.acceptedHosts.contains(page.bareHost)
        if page.port == contentListener?.port {
            return isNamed || page.bareHost == Gatekeeper.host(of: authority)
                || servers.contains { $0.bareHost == page.bareHost }
        }
        return isNamed
            && (page.port == apiListener?.port || servers.contains { $0.port == page.port })
    }

    /// The origin of the API for a page that reached the content port under this authority.
    func api(for authority: String) -> String? {
        guard let listener = apiListener else { return nil }
        return configuration.urls.first ?? origin(of: listener, for: authority)
    }

    /// The origin of published pages for a client of the API; nil if it is the API's.
    func content(for request: Request) -> String? {
        guard configuration.hasPagePort else {
            return contentListener.map { origin(of: $0, for: request.authority) }
        }
        let isSecure: Bool = request.headers[Self.forwardedProto] == "https"
        return Self.pageOrigin(of: (isSecure ? "https://" : scheme) + request.authority)
    }

    /// The origin of the page port that belongs to an origin of the API.
    static func pageOrigin(of api: String) -> String? {
        parts(of: api).map {
            "\($0.scheme)\($0.address.host):\(PagePort.of(apiPort: $0.address.port))"
        }
    }

    /// An advertised URL as a client of `authority` should use it. A page would otherwise take the
    /// two ports of its server for two servers, and wait for each when that server hangs.
    static func url(_ url: String, seenFrom authority: String) -> String {
        pageOrigin(of: url).flatMap { $0.hasSuffix("//" + authority) ? $0 : nil } ?? url
    }

    private static func parts(of origin: String) -> (scheme: String, address: Address)? {
        for (scheme, port) in [("http://", 80), ("https://", 443)] where origin.hasPrefix(scheme) {
            let authority = String(origin.dropFirst(scheme.count))
            return (Address(authority) ?? Address("\(authority):\(port)")).map { (scheme, $0) }
        }
        return nil
    }

    func contentObstacle(for authority: String) -> Obstacle? {
        if configuration.sharesOrigin { return nil }
        if let listener = contentListener, Self.isLoopback(listener.bareHost),
            !Self.isLoopback(Gatekeeper.host(of: authority))
        {
            return .loopback
        }
        let defaultPort: String = configuration.tls == nil ? ":80" : ":443"
        let called: Address? = Address(authority) ?? Address(authority + defaultPort)
        return called?.port == apiListener?.port ? nil : .forwarded
    }

    static func isLoopback(_ host: String) -> Bool {
        host == "localhost" || ConnectionLimiter.isLoopback(host)
    }

    private func origin(of listener: Address, for authority: String) -> String {
        let isSameHost: Bool =
            ["0.0.0.0", "::"].contains(listener.bareHost)
            || apiListener?.bareHost == contentListener?.bareHost
        let host: String = isSameHost ? Gatekeeper.host(of: authority) : listener.bareHost
        return scheme + (host.contains(":") ? "[\(host)]" : host) + ":\(listener.port)"
    }

    private func address(of url: String) -> Address? {
        url.hasPrefix(scheme) ? Address(String(url.dropFirst(scheme.count))) : nil
    }
}
