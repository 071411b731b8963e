// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshHTTPServer
internal import NIOCore

/// This server's own API addresses for other hosts, without the site's shared virtual address.
struct OwnAddresses: Sendable {
    let configuration: APIConfiguration
    /// The site's shared address, which moves between servers.
    let virtualIP: String?

    var listen: Address? { configuration.listen.flatMap { Address($0) } }

    /// `http.urls` if it is set, or else a URL for each of `reachableHosts`.
    var advertisedURLs: [String] {
        configuration.urls.isEmpty ? reachableHosts.map(url(of:)) : configuration.urls
    }

    /// False while the URLs depend on interfaces that cannot be listed.
    var areKnown: Bool {
        !advertisedURLs.isEmpty || !["0.0.0.0", "::"].contains(listen?.bareHost)
            || (try? System.enumerateDevices()) != nil
    }

    var reachableHosts: [String] {
        guard let host = listen?.bareHost else { return [] }
        guard ["0.0.0.0", "::"].contains(host) else {
            return Self.isReachable(host) ? [host] : []
        }
        let devices = ((try? System.enumerateDevices()) ?? []).compactMap(\.address)
        return devices.filter { host == "::" || $0.protocol == .inet }.compactMap(\.ipAddress)
            .filter { Self.isReachable($0) && $0 != virtualIP }
    }

    /// Whether other hosts can use an address, which rules out loopback and link-local IPv6.
    static func isReachable(_ address: String) -> Bool {
        !SiteOrigins.isLoopback(address) && !address.lowercased().hasPrefix("fe80:")
    }

    func url(of host: String) -> String {
        configuration.scheme + (host.contains(":") ? "[\(host)]" : host) + ":\(listen?.port ?? 0)"
    }
}

extension APIConfiguration {
    /// The first address at which other hosts can reach the API; nil if it is only on loopback.
    package var reachableHost: String? {
        OwnAddresses(configuration: self, virtualIP: nil).reachableHosts.first
    }
}
