// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshCore

/// Where apps on the site's network reach this server.
struct AppEndpoints: Sendable {
    /// Clients get a wrong URL for this long after the address changes, or after a clone stops.
    private static let pause: Duration = .seconds(5)
    private static let roundsPerOffer: Int = 12

    let siteDirectory: SiteDirectory
    let offer: ServiceOffer
    let mesh: MeshConfiguration
    let configuration: APIConfiguration

    /// Tells the site, and apps on the segment, until the task is cancelled.
    func tell() async {
        var round: Int = 0
        while !Task.isCancelled {
            // Without a free descriptor the host seems to have no address, so the last list stays.
            guard own.areKnown else {
                try? await Task.sleep(for: Self.pause)
                continue
            }
            // On a full disk it is tried again; until then apps know the other servers.
            try? await siteDirectory.publish(urls)
            if round == 0, configuration.isAnnounced, mesh.discovery, let port = own.listen?.port {
                await offer.offer(
                    port: port, at: own.hosts.compactMap { IPAddress($0) },
                    isEncrypted: configuration.tls != nil)
            }
            round = (round + 1) % Self.roundsPerOffer
            try? await Task.sleep(for: Self.pause, tolerance: .seconds(1))
        }
        await offer.end()
    }

    var own: OwnAddresses {
        OwnAddresses(configuration: configuration, shared: mesh.siteAddress)
    }

    /// A server that advertises the shared address takes part in holding it.
    private var urls: [String] { own.urls + (mesh.siteAddress.map { [own.url(of: $0)] } ?? []) }
}
