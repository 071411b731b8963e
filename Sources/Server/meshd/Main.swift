// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import Mesh
import MeshProcess
import MeshSetup
import MeshStore

/// The node: a server of the mesh, in the foreground, until SIGTERM.
@main
struct Main: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "meshd", abstract: "Run a Holdfast server.",
        discussion: """
            Runs in the foreground, logs to standard error and prints 'meshd: ready' when it is \
            serving.

            A setting such as mesh.listen is taken from its flag (--mesh-listen), then its \
            environment variable (MESH_MESH_LISTEN), then the configuration file. SIGHUP reloads \
            the settings: if they are valid, the server restarts under the same process ID, which \
            closes its connections.

            Exit codes: 0 clean shutdown, 1 error, 64 usage or configuration error, 78 this host \
            has not joined a mesh or has left it.

            Examples:
              meshd --dev
              meshd --check
            """, version: meshVersion)

    @Flag(help: "Start a development mesh on loopback. Its data is temporary without --data.")
    var dev: Bool = false
    @Option(help: "With --dev: the number of nodes, 1 to \(DevDirectory.nodesMax).") var nodes: Int?
    @Option(help: "A ticket file to join with on the first start. Ignored after that.")
    var joinTicket: String?
    @Option(help: "The data directory. Default: /var/lib/mesh.") var data: String?
    @Option(
        help:
            "A YAML or JSON configuration file. Default: $MESH_CONFIG, or /etc/mesh/mesh.yaml if it exists."
    ) var config: String?
    @Option(help: "The HOST:PORT to accept peer links on. Default: 0.0.0.0:7374.")
    var meshListen: String?
    @Option(help: "Peer addresses to connect to (HOST:PORT, comma-separated).")
    var meshSeeds: String?
    @Option(
        help: "Compress records and content on links to other sites (true or false). Default: true."
    )
    var meshCompression: String?
    @Option(help: "An HTTP CONNECT proxy for outgoing links, http://HOST:PORT.")
    var meshProxy: String?
    @Option(help: "Minimise idle traffic to other sites (true or false). Default: false.")
    var meshMetered: String?
    @Option(help: "The most seconds between pings with mesh.metered, 5 to 90. Default: 90.")
    var meshKeepalive: String?
    @Option(help: "Discover servers on the LAN by multicast (true or false). Default: true.")
    var discoveryEnabled: String?
    @Option(help: "The network interfaces for discovery beacons, comma-separated. Default: all.")
    var discoveryInterfaces: String?
    @Option(
        help: """
            The networks (CIDR, comma-separated) in which this server may connect to addresses \
            learned from peers. Seeds, beacon senders and this host's own networks are always \
            allowed. Default: all private networks.
            """) var discoveryNetworks: String?
    @Option(help: "The IPv4 multicast group for discovery beacons. Default: 239.255.73.74.")
    var discoveryGroup: String?
    @Option(help: "The IPv6 multicast group for discovery beacons. Default: ff15::7374.")
    var discoveryGroup6: String?
    @Option(help: "The UDP port for discovery beacons. Default: 7375.") var discoveryPort: String?
    @Option(help: "The multicast TTL of discovery beacons (1 to 255). Default: 1.")
    var discoveryTtl: String?
    @Option(help: "Priority in the site's gateway election (0 to 255; higher wins). Default: 0.")
    var gatewayPriority: String?
    @Option(
        help:
            "A virtual IPv4 address that fails over between the servers of the site."
    )
    var siteAddress: String?
    @Option(help: "The directory for content releases. Default: content in the data directory.")
    var contentDirectory: String?
    @Option(help: "The number of releases to keep per channel (2 to 100). Default: 3.")
    var contentKeep: String?
    @Option(
        name: [.long, .customLong("content-activation-timeout")],
        help:
            "Seconds to wait for the site's other servers before activating a release. Default: 60."
    )
    var contentPatience: String?
    @Option(help: "A shell command that checks a release. Exit code 0 means healthy.")
    var contentProbe: String?
    @Option(
        help: "The limit for content downloads from other sites, in KiB/s. Default: 0 (unlimited).")
    var contentRate: String?
    @Option(help: "The daily window for content downloads from other sites, such as 22:00-06:00.")
    var contentHours: String?
    @Option(help: "The disk space in MiB that content must leave free for records. Default: 256.")
    var contentReserve: String?
    @Option(help: "Serve content without a token (true or false). Default: false.")
    var contentOpen: String?
    @Option(help: "A separate HOST:PORT to serve content on. Default: the API's address.")
    var contentListen: String?
    @Option(help: "The HOST:PORT of the HTTP API, or 'none'. Default: 127.0.0.1:7373.")
    var httpListen: String?
    @Option(help: "A HOST:PORT that serves metrics over plain HTTP without a token. Default: none.")
    var metricsListen: String?
    @Option(help: "Additional host names that clients may use for this server, comma-separated.")
    var httpHosts: String?
    @Option(help: "The allowed CORS origins, comma-separated, such as http://menu.example:8080.")
    var httpOrigins: String?
    @Option(
        help: """
            The requests per second that each client may send, or 0 for unlimited. Default: 10000 \
            from other hosts, and unlimited from loopback.
            """)
    var httpRate: String?
    @Option(
        help:
            "The URLs to advertise to clients, comma-separated, if they differ from the listen address."
    )
    var httpUrls: String?
    @Option(help: "Advertise the API on the LAN with DNS-SD (true or false). Default: true.")
    var httpAnnounce: String?
    @Option(
        help:
            "Whether clients on this host need a token: 'open' (no) or 'token' (yes). Default: open."
    )
    var httpLoopback: String?
    @Option(help: "The TLS certificate for the HTTP API (PEM file).")
    var httpTlsCertificate: String?
    @Option(help: "The TLS private key for the HTTP API (PEM file).") var httpTlsKey: String?
    @Flag(help: "Allow HTTP without TLS on addresses other than loopback.")
    var httpPlaintext = false
    @Flag(help: "Use the response formats of 0.1.0 (schema 4).") var httpLegacy = false
    @Flag(help: "Check the settings, ports and files that a start needs, then exit.")
    var check = false
    @Flag(help: "Print each setting that is given, with its value and its source, then exit.")
    var showSettings = false
    @Flag(help: "Allow a data directory on a volatile file system, such as tmpfs.")
    var storeVolatile = false
    @Option(help: "Store records in PostgreSQL: postgresql://USER@HOST/DATABASE. Default: SQLite.")
    var storeUrl: String?
    @Option(help: "A file with the password for store.url.") var storePasswordFile: String?
    @Option(help: "This server's number among those that share a PostgreSQL database. Default: 1.")
    var storeNumber: String?
    @Option(
        help: "Seconds after which a standby takes over a PostgreSQL store (2 to 300). Default: 5.")
    var storeLease: String?
    @Option(
        help:
            "The log level: trace, debug, info, notice, warning, error or critical. Default: info.")
    var logLevel: String?
    @Option(
        help:
            "Log levels per component (PART=LEVEL, comma-separated). The parts are links, trust, records, content, http and program."
    )
    var logParts: String?
    @Option(help: "The log format: text or json. Default: text.") var logFormat: String?

    private var flags: [String: String] {
        var flags: [String: String] = [:]
        flags["data"] = data
        flags["join.ticket"] = joinTicket
        flags["mesh.listen"] = meshListen
        flags["mesh.seeds"] = meshSeeds
        flags["mesh.compression"] = meshCompression
        flags["mesh.proxy"] = meshProxy
        flags["mesh.metered"] = meshMetered
        flags["mesh.keepalive"] = meshKeepalive
        flags["discovery.enabled"] = discoveryEnabled
        flags["discovery.interfaces"] = discoveryInterfaces
        flags["discovery.networks"] = discoveryNetworks
        flags["discovery.group"] = discoveryGroup
        flags["discovery.group6"] = discoveryGroup6
        flags["discovery.port"] = discoveryPort
        flags["discovery.ttl"] = discoveryTtl
        flags["gateway.priority"] = gatewayPriority
        flags["content.directory"] = contentDirectory
        flags["content.keep"] = contentKeep
        flags["content.patience"] = contentPatience
        flags["content.probe"] = contentProbe
        flags["content.rate"] = contentRate
        flags["content.hours"] = contentHours
        flags["content.reserve"] = contentReserve
        flags["content.open"] = contentOpen
        flags["content.listen"] = contentListen
        flags["http.listen"] = httpListen
        flags["metrics.listen"] = metricsListen
        flags["http.hosts"] = httpHosts
        flags["http.origins"] = httpOrigins
        flags["http.rate"] = httpRate
        flags["http.urls"] = httpUrls
        flags["http.announce"] = httpAnnounce
        flags["site.address"] = siteAddress
        flags["http.loopback"] = httpLoopback
        flags["http.tls.certificate"] = httpTlsCertificate
        flags["http.tls.key"] = httpTlsKey
        flags["http.legacy"] = httpLegacy ? "true" : nil
        flags["http.plaintext"] = httpPlaintext ? "true" : nil
        flags["store.volatile"] = storeVolatile ? "true" : nil
        flags["store.url"] = storeUrl
        flags["store.password.file"] = storePasswordFile
        flags["store.number"] = storeNumber
        flags["store.lease"] = storeLease
        flags["log.level"] = logLevel
        flags["log.parts"] = logParts
        flags["log.format"] = logFormat
        return flags
    }

    func validate() throws {
        guard dev || nodes == nil else { throw ValidationError("--nodes needs --dev") }
        guard (1...DevDirectory.nodesMax).contains(nodes ?? 1) else {
            throw ValidationError("--nodes must be 1 to \(DevDirectory.nodesMax)")
        }
        guard !(dev && check) else { throw ValidationError("--check cannot be used with --dev") }
    }

    func run() async throws {
        prepareProcess()
        let source = SettingsSource(file: settingsFile, flags: flags)
        for option in GivenSettings.overriddenOptions(in: CommandLine.arguments) {
            report("warning: \(option) is given more than once; only its last value is used")
        }
        var needsJoin: Bool = false
        do {
            let settings: Settings = try await source.read()
            if showSettings { return print(settings.given.listing, terminator: "") }
            if dev {
                guard !settings.explicit.contains("store.url") else {
                    throw SettingsError(description: "store.url cannot be used with --dev")
                }
                return try await DevMesh(source: source, settings: settings).run(nodes: nodes)
            }
            defer { needsJoin = settings.mesh.isOfNoMesh }
            guard check else {
                return try await ServerProcess(source: source, settings: settings).run()
            }
            let remarks: [String] = try StartCheck(settings: settings).run()
            report(
                "the settings are valid\(source.file.map { " (\($0))" } ?? " (no configuration file)")"
            )
            remarks.forEach(report)
        } catch {
            report("\(error)")
            // A service manager need not try again before somebody has done something.
            throw ExitCode(error is SettingsError ? 64 : needsJoin ? 78 : 1)
        }
    }

    private var settingsFile: String? {
        if let named = config ?? ProcessInfo.processInfo.environment["MESH_CONFIG"] { return named }
        let installed: String = "/etc/mesh/mesh.yaml"
        let applies: Bool = !dev && !ChildProcess.isChild
        return applies && FileManager.default.fileExists(atPath: installed) ? installed : nil
    }

    private func prepareProcess() {
        // A reload executes /proc/self/exe, after which the kernel would name the process "exe".
        try? FileHandle(forWritingAtPath: "/proc/self/comm")?.write(contentsOf: Data("meshd".utf8))
        Allocator.configure()
        MemoryDumps.forbid()
        if ServerProcess.isReloadable { signal(SIGHUP, SIG_IGN) }
        // New files are the owner's alone.
        umask(0o077)
        ChildProcess.followParent()
    }
}

/// Writes a message to standard error, whatever the log level.
func report(_ text: String) {
    StandardStream.errors.write("meshd: \(text)\n".utf8)
}
