// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshCore

/// Advertises the URLs at which clients on the site's network reach this server.
struct AppEndpoints: Sendable {
    /// How often the URLs are published, which bounds how long clients can get an outdated one.
    private static let interval: Duration = .seconds(5)
    private static let roundsPerAnnouncement: Int = 12

    let siteDirectory: SiteDirectory
    let advertiser: ServiceAdvertiser
    let mesh: MeshConfiguration
    let configuration: APIConfiguration

    /// Publishes the URLs to the site's servers and by DNS-SD, until the task is cancelled.
    func advertise(on clock: any NodeClock) async {
        var round: Int = 0
        while !Task.isCancelled {
            // Listing interfaces fails without a free descriptor. Keep the published URLs then.
            guard own.areKnown else {
                try? await clock.sleep(for: Self.interval)
                continue
            }
            // The next round retries a failure, such as a full disk. Clients have other servers.
            try? await siteDirectory.publish(urls)
            if round == 0, configuration.isAnnounced, mesh.discovery, let port = own.listen?.port {
                await advertiser.advertise(
                    port: port, at: own.reachableHosts.compactMap { IPAddress($0) },
                    isEncrypted: configuration.tls != nil)
            }
            round = (round + 1) % Self.roundsPerAnnouncement
            try? await clock.sleep(for: Self.interval, tolerance: .seconds(1))
        }
        await advertiser.stop()
    }

    var own: OwnAddresses {
        OwnAddresses(configuration: configuration, virtualIP: mesh.siteAddress)
    }

    /// A site may have a virtual IP address. By listing it, this server offers to take it over.
    private var urls: [String] {
        own.advertisedURLs + (mesh.siteAddress.map { [own.url(of: $0)] } ?? [])
    }
}
