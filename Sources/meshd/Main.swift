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
        commandName: "meshd", abstract: "A server of the mesh.",
        discussion: """
            Runs in the foreground and logs to standard error. Says 'meshd: ready' once it serves.
            SIGHUP has it read its settings again: where they are good it begins anew with them, under the same process number.
            Exit codes: 0 ended in good order, 1 error, 64 wrong usage or configuration, 78 this box is no server of a mesh: it \
            has not joined, or has left.
            """, version: meshVersion)

    @Flag(help: "Start a development mesh on loopback. Its data is temporary without --data.")
    var dev: Bool = false
    @Option(help: "With --dev: the number of nodes, 1 to \(DevDirectory.nodesMax).") var nodes: Int?
    @Option(help: "A ticket file to join with at the first start; not read after that.")
    var joinTicket: String?
    @Option(help: "The data directory of a joined node.") var data: String?
    @Option(help: "A YAML or JSON file of settings.") var config: String?
    @Option(help: "Where links are accepted, HOST:PORT.") var meshListen: String?
    @Option(help: "Addresses to dial, HOST:PORT, with commas between.") var meshSeeds: String?
    @Option(help: "Whether records and content are compressed on links to other sites.")
    var meshCompression: String?
    @Option(help: "An HTTP CONNECT proxy for outgoing links, http://HOST:PORT.")
    var meshProxy: String?
    @Option(help: "Whether to minimise idle traffic to other sites.") var meshMetered: String?
    @Option(help: "Whether to find neighbours by multicast.") var discoveryEnabled: String?
    @Option(help: "Interfaces for beacons, with commas between.") var discoveryInterfaces: String?
    @Option(
        help: """
            Networks, with commas between, in which a server may be dialled because another says that \
            it is there; by default all that are not routed on the internet. Networks of this host's \
            interfaces, seeds and beacons need no mention.
            """) var discoveryNetworks: String?
    @Option(help: "The IPv4 group of beacons.") var discoveryGroup: String?
    @Option(help: "The IPv6 group of beacons.") var discoveryGroup6: String?
    @Option(help: "The UDP port of beacons.") var discoveryPort: String?
    @Option(help: "How many routers a beacon may cross, plus one.") var discoveryTtl: String?
    @Option(help: "How much this server wants to keep its site's links to others, 0 to 255.")
    var gatewayPriority: String?
    @Option(
        help:
            "An address that the servers of the site share: one of them has it, as long as any is there."
    )
    var siteAddress: String?
    @Option(help: "The folder of content; DATA/content.") var contentDirectory: String?
    @Option(help: "Releases of a channel that are kept.") var contentKeep: String?
    @Option(help: "Seconds that a release waits for the site's other servers.")
    var contentPatience: String?
    @Option(help: "A shell command that says by its exit code whether a release is well.")
    var contentProbe: String?
    @Option(help: "KiB a second that content may take from other sites.") var contentRate: String?
    @Option(help: "When content may come from other sites: 22:00-06:00.") var contentHours: String?
    @Option(help: "MiB that content leaves free for records.") var contentReserve: String?
    @Option(help: "true serves content without a token.") var contentOpen: String?
    @Option(help: "Where content alone is served, HOST:PORT; beside the API if not set.")
    var contentListen: String?
    @Option(help: "Where apps are served, HOST:PORT, or none.") var httpListen: String?
    @Option(help: "Where monitors read metrics without a token, HTTP at HOST:PORT.")
    var metricsListen: String?
    @Option(help: "Names by which apps may call this server.") var httpHosts: String?
    @Option(help: "Origins whose pages may use this server: http://menu.example:8080.")
    var httpOrigins: String?
    @Option(
        help: "Where apps reach this server, http://HOST:PORT, where that is not where it listens.")
    var httpUrls: String?
    @Option(help: "false keeps apps on the network from finding this server by DNS-SD.")
    var httpAnnounce: String?
    @Option(help: "open, or token: whether programs on this host need a token.")
    var httpLoopback: String?
    @Option(help: "The certificate for HTTP over TLS, a file in PEM.") var httpTlsCertificate:
        String?
    @Option(help: "Its key, a file in PEM.") var httpTlsKey: String?
    @Flag(help: "Serve other addresses than loopback without TLS.") var httpPlaintext = false
    @Flag(help: "Use the response formats of release bf53ad9.") var httpLegacy = false
    @Flag(help: "Check the settings, ports and files that a start needs, then exit.") var check =
        false
    @Flag(help: "Accept a data directory that forgets (tmpfs).") var storeVolatile = false
    @Option(help: "trace, debug, info, notice, warning, error, critical.") var logLevel: String?
    @Option(help: "Levels of parts, PART=LEVEL: links, trust, records, content, http, program.")
    var logParts: String?
    @Option(help: "text or json.") var logFormat: String?

    private var flags: [String: String] {
        var flags: [String: String] = [:]
        flags["data"] = data
        flags["join.ticket"] = joinTicket
        flags["mesh.listen"] = meshListen
        flags["mesh.seeds"] = meshSeeds
        flags["mesh.compression"] = meshCompression
        flags["mesh.proxy"] = meshProxy
        flags["mesh.metered"] = meshMetered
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
        flags["http.urls"] = httpUrls
        flags["http.announce"] = httpAnnounce
        flags["site.address"] = siteAddress
        flags["http.loopback"] = httpLoopback
        flags["http.tls.certificate"] = httpTlsCertificate
        flags["http.tls.key"] = httpTlsKey
        flags["http.legacy"] = httpLegacy ? "true" : nil
        flags["http.plaintext"] = httpPlaintext ? "true" : nil
        flags["store.volatile"] = storeVolatile ? "true" : nil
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
        var needsJoin: Bool = false
        do {
            let settings: Settings = try await source.read()
            if dev {
                return try await DevMesh(source: source, settings: settings).run(nodes: nodes)
            }
            defer { needsJoin = settings.mesh.isOfNoMesh }
            guard check else {
                return try await ServerProcess(source: source, settings: settings).run()
            }
            let remarks: [String] = try StartCheck(settings: settings).run()
            report("the settings are good\(source.file.map { " (\($0))" } ?? "; there is no file")")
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
