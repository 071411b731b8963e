// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Mesh
import MeshBasics
import MeshCore
import MeshReplication

/// Links to peers, discovery, and the site's gateway and shared address.
enum NetworkGroup: SettingGroup {
    private static let defaults: MeshConfiguration = MeshConfiguration(dataDirectory: "")

    static let settings: [Setting] = links + discovery + site

    private static let links: [Setting] = [
        .text(
            "mesh.listen", default: "\(defaults.listenHost):\(defaults.listenPort)",
            help: "The HOST:PORT to accept peer links on."
        ) { settings, text in
            let parts: [Substring] = text.split(separator: ":", omittingEmptySubsequences: false)
            settings.mesh.listenHost = parts.dropLast().joined(separator: ":").unbracketed
            settings.mesh.listenPort = parts.last.flatMap { Int($0) } ?? defaults.listenPort
        },
        .list(
            "mesh.seeds", traits: [.perNode],
            help: "Peer addresses to connect to (HOST:PORT, comma-separated)."
        ) { $0.mesh.seeds = $1 },
        .boolean(
            "mesh.compression", default: defaults.compressesMessages,
            help: "Compress records and content on links to other sites (true or false)."
        ) { $0.mesh.compressesMessages = $1 },
        .text(
            "mesh.proxy", format: .any(.text), traits: [.hasCredentials],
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
        .boolean(
            "mesh.carry",
            help: "Carry other sites' links to the centre (true or false). Default: unless metered."
        ) { $0.mesh.carriesOtherSites = $1 },
        .number(
            "mesh.keepalive", default: Int(defaults.keepAlive.components.seconds),
            help: "The most seconds between pings with mesh.metered, {range}."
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
            if !networks.isEmpty { settings.mesh.networks = networks.compactMap { IPNetwork($0) } }
        },
        .text(
            "discovery.group", default: defaults.beaconGroup,
            help: "The IPv4 multicast group for discovery beacons."
        ) { $0.mesh.beaconGroup = $1 },
        .text(
            "discovery.group6", default: defaults.beaconGroup6,
            help: "The IPv6 multicast group for discovery beacons."
        ) { $0.mesh.beaconGroup6 = $1 },
        .number(
            "discovery.port", default: defaults.beaconPort,
            help: "The UDP port for discovery beacons."
        ) { $0.mesh.beaconPort = $1 },
        .number(
            "discovery.ttl", default: defaults.beaconTTL,
            help: "The multicast TTL of discovery beacons ({range})."
        ) { $0.mesh.beaconTTL = $1 },
    ]

    private static let site: [Setting] = [
        .number(
            "gateway.priority", default: defaults.gatewayPriority,
            help: "Priority in the site's gateway election ({range}; higher wins)."
        ) { $0.mesh.gatewayPriority = $1 },
        .text(
            "site.address", traits: [.perNode],
            help: "A virtual IPv4 address that fails over between the servers of the site."
        ) { $0.mesh.siteAddress = $1.split(separator: "/").first.map(String.init) },
    ]
}
