// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Mesh
import MeshBasics
import MeshCore

/// Links to peers, discovery, and the site's gateway and shared address.
enum NetworkGroup: SettingGroup {
    private static let defaults: MeshConfiguration = MeshConfiguration(dataDirectory: "")

    static let settings: [Setting] = links + discovery + site

    private static let links: [Setting] = [
        .text(
            "mesh.listen", default: "\(defaults.listenHost):\(defaults.listenPort)",
            help: "The HOST:PORT to accept peer links on."
        ) { settings, text in
            guard let colon = text.lastIndex(of: ":"),
                let port = Int(text[text.index(after: colon)...]), (0...65_535).contains(port)
            else { throw SettingsError("mesh.listen: '\(text)' is not HOST:PORT") }
            settings.mesh.listenHost = text[..<colon].unbracketed
            settings.mesh.listenPort = port
        },
        .list(
            "mesh.seeds", traits: [.perNode],
            help: "Peer addresses to connect to (HOST:PORT, comma-separated)."
        ) { settings, seeds in
            for seed in seeds where Address(seed) == nil {
                throw SettingsError("mesh.seeds: '\(seed)' is not HOST:PORT")
            }
            settings.mesh.seeds = seeds
        },
        .boolean(
            "mesh.compression", default: defaults.compressesMessages,
            help: "Compress records and content on links to other sites (true or false)."
        ) { $0.mesh.compressesMessages = $1 },
        .text(
            "mesh.proxy", traits: [.hasCredentials],
            help: "An HTTP CONNECT proxy for outgoing links, http://HOST:PORT."
        ) { settings, url in
            if url.isEmpty { return }
            guard let proxy = HTTPProxy(url) else {
                throw SettingsError("mesh.proxy: expected http://[USER:PASSWORD@]HOST:PORT")
            }
            settings.mesh.proxy = proxy
        },
        .boolean(
            "mesh.metered", default: defaults.isMetered,
            help: "Minimise idle traffic to other sites (true or false)."
        ) { $0.mesh.isMetered = $1 },
        .number(
            "mesh.keepalive", default: Int(defaults.keepAlive.components.seconds), in: 5...90,
            unit: "seconds", help: "The most seconds between pings with mesh.metered, {range}."
        ) { $0.mesh.keepAlive = .seconds($1) },
    ]

    private static let discovery: [Setting] = [
        .boolean(
            "discovery.enabled", default: defaults.discovery,
            help: "Discover servers on the LAN by multicast (true or false)."
        ) { $0.mesh.discovery = $1 },
        .list(
            "discovery.interfaces",
            help: "The network interfaces for discovery beacons, comma-separated. Default: all."
        ) { $0.mesh.interfaces = $1.isEmpty ? nil : $1 },
        .list(
            "discovery.networks",
            help: """
                The networks (CIDR, comma-separated) in which this server may connect to addresses \
                learned from peers. Seeds, beacon senders and this host's own networks are always \
                allowed. Default: all private networks.
                """
        ) { settings, networks in
            for network in networks where IPNetwork(network) == nil {
                throw SettingsError(
                    "discovery.networks: '\(network)' is not a network in CIDR notation, such as 10.0.0.0/8"
                )
            }
            if !networks.isEmpty { settings.mesh.networks = networks.compactMap { IPNetwork($0) } }
        },
        multicastGroup(
            "discovery.group", default: defaults.beaconGroup, in: "224.0.0.0/4",
            help: "The IPv4 multicast group for discovery beacons."
        ) { $0.mesh.beaconGroup = $1 },
        multicastGroup(
            "discovery.group6", default: defaults.beaconGroup6, in: "ff00::/8",
            help: "The IPv6 multicast group for discovery beacons."
        ) { $0.mesh.beaconGroup6 = $1 },
        .number(
            "discovery.port", default: defaults.beaconPort, in: 1...65_535,
            help: "The UDP port for discovery beacons."
        ) { $0.mesh.beaconPort = $1 },
        .number(
            "discovery.ttl", default: defaults.beaconTTL, in: 1...255,
            help: "The multicast TTL of discovery beacons ({range})."
        ) { $0.mesh.beaconTTL = $1 },
    ]

    private static let site: [Setting] = [
        .number(
            "gateway.priority", default: defaults.gatewayPriority, in: 0...255,
            help: "Priority in the site's gateway election ({range}; higher wins)."
        ) { $0.mesh.gatewayPriority = $1 },
        .text(
            "site.address", traits: [.perNode],
            help: "A virtual IPv4 address that fails over between the servers of the site."
        ) { settings, text in
            // A prefix length is ignored, because the address takes that of its interface.
            let address = String(text.split(separator: "/").first ?? "")
            guard IPAddress(address)?.bytes.count == 4 else {
                throw SettingsError(
                    "site.address: '\(text)' is not an IPv4 address, such as 10.1.2.50")
            }
            settings.mesh.siteAddress = address
        },
    ]

    /// An empty value is allowed: it leaves an address family without a group.
    private static func multicastGroup(
        _ key: String, default fallback: String, in network: String, help: String,
        apply: @escaping Setting.Apply<String>
    ) -> Setting {
        .text(key, default: fallback, help: help) { settings, text in
            let isMulticast: Bool? = IPAddress(text).flatMap { IPNetwork(network)?.contains($0) }
            guard text.isEmpty || isMulticast == true else {
                throw SettingsError("\(key): '\(text)' is not a multicast address in \(network)")
            }
            try apply(&settings, text)
        }
    }
}
