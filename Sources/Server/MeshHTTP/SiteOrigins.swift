// SPDX-License-Identifier: Apache-2.0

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

    let configuration: APIConfiguration

    private var scheme: String { configuration.scheme }
    private var apiListener: Address? { configuration.listen.flatMap { Address($0) } }
    private var contentListener: Address? { configuration.contentListen.flatMap { Address($0) } }

    /// Whether a page of this origin came from a server of the site, by an address or by a name in
    /// `http.hosts`. The other servers are assumed to use this one's port for content.
    ///
    /// - Parameters:
    ///   - urls: what the site's servers advertise.
    ///   - authority: the name by which the page calls this server.
    func contains(_ origin: String, urls: [String], authority: String) -> Bool {
        // Browsers leave out the default port of a scheme.
        let spellings: [String] = [origin, origin + (origin.hasPrefix("https:") ? ":443" : ":80")]
        if urls.contains(where: spellings.contains) { return true }
        guard let page = spellings.compactMap(address(of:)).first else { return false }
        let servers: [Address] = urls.compactMap(address(of:))
        let isNamed: Bool = configuration.hosts.contains(page.bareHost)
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

    /// The origin of `content.listen` for a client that reached the API under this authority.
    func content(for authority: String) -> String? {
        contentListener.map { origin(of: $0, for: authority) }
    }

    func contentObstacle(for authority: String) -> Obstacle? {
        guard let listener = contentListener else { return nil }
        if Self.isLoopback(listener.bareHost), !Self.isLoopback(Gatekeeper.host(of: authority)) {
            return .loopback
        }
        let defaultPort: String = configuration.tls == nil ? ":80" : ":443"
        let called: Address? = Address(authority) ?? Address(authority + defaultPort)
        return called?.port == apiListener?.port ? nil : .forwarded
    }

    private static func isLoopback(_ host: String) -> Bool {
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
