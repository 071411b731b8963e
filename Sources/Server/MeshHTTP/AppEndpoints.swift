// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshCore
internal import MeshHTTPServer
internal import NIOCore

/// Where apps on the site's network reach this server.
struct AppEndpoints: Sendable {
    /// After so long it is looked whether the host has other addresses.
    private static let pause = Duration.seconds(60)

    let siteDirectory: SiteDirectory
    let offer: ServiceOffer
    let mesh: MeshConfiguration
    let configuration: APIConfiguration

    /// Tells the site, and apps on the segment, until the task is cancelled.
    func tell() async {
        while !Task.isCancelled {
            // On a full disk it is tried again; until then apps know the other servers.
            try? await siteDirectory.publish(urls)
            if configuration.isAnnounced, mesh.discovery, let port = listen?.port {
                await offer.offer(
                    port: port, at: hosts.compactMap { IPAddress($0) },
                    isEncrypted: configuration.tls != nil)
            }
            try? await Task.sleep(for: Self.pause, tolerance: .seconds(10))
        }
        await offer.end()
    }

    private var listen: Address? { configuration.listen.flatMap { Address($0) } }

    /// What the operator says, or the addresses on which the server listens for other hosts.
    private var urls: [String] {
        let own = hosts.map { url($0, listen?.port ?? 0) }
        // Whoever says the shared address takes part in holding it.
        let shared = mesh.siteAddress.map { url($0, listen?.port ?? 0) }
        return (configuration.urls.isEmpty ? own : configuration.urls) + (shared.map { [$0] } ?? [])
    }

    private var hosts: [String] {
        guard let host = listen?.bareHost else { return [] }
        guard ["0.0.0.0", "::"].contains(host) else {
            return Self.isReachable(host) ? [host] : []
        }
        let devices = ((try? System.enumerateDevices()) ?? []).compactMap(\.address)
        return devices.filter { host == "::" || $0.protocol == .inet }.compactMap(\.ipAddress)
            .filter { Self.isReachable($0) && $0 != mesh.siteAddress }
    }

    /// Whether other hosts can use an address as it stands.
    private static func isReachable(_ address: String) -> Bool {
        !Connections.isLoopback(address) && address != "localhost"
            && !address.lowercased().hasPrefix("fe80:")
    }

    private func url(_ host: String, _ port: UInt16) -> String {
        (configuration.tls == nil ? "http://" : "https://")
            + (host.contains(":") ? "[\(host)]" : host) + ":\(port)"
    }
}
