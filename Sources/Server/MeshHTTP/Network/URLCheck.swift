// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer
internal import NIOCore
internal import NIOPosix

/// Checks periodically that clients can use the advertised URLs, and reports a health issue after
/// two failures in a row.
///
/// It resolves no name and connects only to this host's addresses. A URL that may lead through a
/// proxy or a forwarded port passes.
struct URLCheck: Sendable {
    private typealias Failure = (url: String, cause: String)

    let addresses: OwnAddresses
    let site: SiteDirectory
    let tls: PresentedCertificate?

    private var configuration: APIConfiguration { addresses.configuration }

    /// The names that clients may use instead of an address. A DNS-SD name counts only if the
    /// operator has put it into the certificate for this server.
    private var names: [String] {
        configuration.acceptedHosts.filter {
            !($0.hasPrefix("holdfast-") && $0.hasSuffix(".local"))
        }
            + (tls?.isLocal == true ? [] : configuration.hosts)
    }

    /// Runs until the task is cancelled. Blocks on the disk.
    func run(reportingTo monitor: ClientMonitor, on clock: any NodeClock) async {
        var hasFailed: Bool = false
        while (try? await clock.sleep(for: .seconds(hasFailed ? 5 : 10))) != nil {
            // A failure of the store or the host is reported as a separate health issue.
            let failure: Failure? = monitor.isHostFailing ? nil : try? await firstFailure()
            monitor.record(failingURL: hasFailed ? failure : nil)
            hasFailed = failure != nil
        }
    }

    private func firstFailure() async throws -> Failure? {
        guard let listen: Address = addresses.listen else { return nil }
        let urls: [String] = addresses.advertisedURLs
        if urls.isEmpty {
            // This server listens only on loopback. That is probably a mistake if `http.listen` is
            // unset, the server replaces an earlier one, and the site has URLs for other hosts.
            guard !configuration.isListenExplicit,
                try site.urls().compactMap(Self.address).contains(where: {
                    OwnAddresses.isReachable($0.bareHost)
                }),
                try site.isReplacement()
            else { return nil }
            return (addresses.url(of: listen.bareHost), "loopback")
        }
        // The site's servers share a virtual IP address. Clients use the address itself or a name
        // from `names`, so the certificate must cover the address or such a name.
        if let virtualIP: String = addresses.virtualIP, tls != nil {
            guard (names + [virtualIP]).contains(where: certificateCovers) else {
                return (addresses.url(of: virtualIP), "certificate")
            }
            if configuration.urls.isEmpty { return nil }
        }
        var failures: [Failure] = []
        for url in urls {
            if let cause = try await failureCause(at: url, listen: listen) {
                failures.append((url, cause))
            } else if configuration.urls.isEmpty {
                // Not all of a host's addresses are meant for clients. One working URL is enough.
                return nil
            }
        }
        // Clients of a lone server never fail over, so a host name in the certificate is enough.
        if configuration.urls.isEmpty, tls != nil,
            names.contains(where: certificateCovers),
            try await site.servers().servers.count == 1
        {
            return nil
        }
        return failures.first
    }

    /// Returns the code of the reason why clients cannot use a URL, or nil if none is found.
    private func failureCause(at url: String, listen: Address) async throws -> String? {
        guard let address: Address = Self.address(of: url) else { return nil }
        let host: String = address.bareHost.lowercased()
        let isSecure: Bool = url.hasPrefix("https:")
        let ip: String = host == "localhost" ? listen.bareHost : host
        let isLocalIP: Bool = try System.enumerateDevices().contains { $0.address?.ipAddress == ip }
        // In a container, a loopback URL names a port of the machine outside.
        let isForwarded: Bool =
            (ConnectionLimiter.isLoopback(ip) && !addresses.reachableHosts.isEmpty)
            || configuration.hosts.contains(ip)
        if isLocalIP, !isForwarded,
            try await !accepts(SocketAddress(ipAddress: ip, port: Int(address.port)))
        {
            return "not_listening"
        }
        // Another port suggests a proxy, as does HTTPS on another host if this server has no TLS.
        guard address.port == listen.port, isLocalIP || !isSecure || tls != nil else { return nil }
        // A proxy on this host may have the same port on another address.
        if isLocalIP, !["0.0.0.0", "::", ip].contains(listen.bareHost) { return nil }
        if isSecure != (tls != nil) { return "scheme" }
        if isSecure, !certificateCovers(host), !configuration.publicNames.covers(host) {
            return "certificate"
        }
        do { try Gatekeeper.check("\(address)", isAmong: configuration.acceptedHosts) } catch {
            return "host_refused"
        }
        return try !isLocalIP && isFormerAddress(host) ? "not_listening" : nil
    }

    /// Guesses whether `host` is an address that this machine has lost. No interface has `host`.
    /// NAT could explain that, but not if `host` lies in one of this machine's subnets.
    private func isFormerAddress(_ host: String) throws -> Bool {
        guard let address = IPAddress(host), OwnAddresses.isReachable(host),
            host != addresses.virtualIP,
            !configuration.hosts.contains(host), address.bytes.count == 4
        else { return false }
        return try System.enumerateDevices().contains { device in
            guard let base = device.address?.ipAddress.flatMap({ IPAddress($0) }),
                let mask = device.netmask?.ipAddress.flatMap({ IPAddress($0) })
            else { return false }
            let bits: Int = mask.bytes.reduce(0) { $0 + $1.nonzeroBitCount }
            return IPNetwork(base, bits: bits)?.contains(address) == true
        }
    }

    private func certificateCovers(_ host: String) -> Bool {
        tls?.covers(host) ?? false
    }

    private func accepts(_ address: SocketAddress) async -> Bool {
        let channel: (any Channel)? = try? await ClientBootstrap(
            group: MultiThreadedEventLoopGroup.singleton
        )
        .connectTimeout(.seconds(2)).connect(to: address).get()
        channel?.close(promise: nil)
        return channel != nil
    }

    static func address(of url: String) -> Address? {
        url.split(separator: "/").last.flatMap { Address(String($0)) }
    }
}
