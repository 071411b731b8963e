// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Mesh
import MeshHTTP
import MeshIdentity
import MeshReplication
import MeshTrust

/// The HTTP API. `APIConfiguration.refusal` checks that its addresses are safe.
enum HTTPGroup: SettingGroup {
    private static let defaults: APIConfiguration = APIConfiguration(adminSocket: "")

    static let settings: [Setting] = [
        .text(
            "http.listen", default: defaults.listen,
            help:
                "The HOST:PORT of the HTTP API, or 'none'. A ticket with TLS changes the default host to 0.0.0.0."
        ) { $0.api.listen = $1 == "none" ? nil : $1 },
        .text(
            "metrics.listen", default: "none", traits: [.perNode],
            help: "A HOST:PORT that serves metrics over plain HTTP without a token."
        ) { $0.api.metricsListen = $1 == "none" ? nil : $1 },
        .list(
            "http.hosts",
            help: "Additional host names that clients may use for this server, comma-separated."
        ) { $0.api.hosts = $1.map { $0.lowercased() } },
        .list(
            "http.origins",
            help: "The allowed CORS origins, comma-separated, such as http://menu.example:8080."
        ) { $0.api.origins = $1 },
        .number(
            "http.rate",
            help: """
                The requests per second that each client may send, or 0 for unlimited. Default: \
                10000 from other hosts, and unlimited from loopback.
                """
        ) { $0.api.requestsPerSecond = $1 },
        .list(
            "http.urls", traits: [.perNode],
            help:
                "The URLs to advertise to clients, comma-separated, if they differ from the listen address."
        ) { $0.api.urls = $1 },
        .boolean(
            "http.announce", default: defaults.isAnnounced,
            help: "Advertise the API on the LAN with DNS-SD (true or false)."
        ) { $0.api.isAnnounced = $1 },
        .text(
            "http.loopback", default: "token",
            help:
                "Whether clients on this host need a token: 'token' (yes) or 'open' (no, as with --dev)."
        ) { $0.api.loopbackNeedsToken = $1.lowercased() != "open" },
        .text("http.tls.certificate", help: "The TLS certificate for the HTTP API (PEM file).") {
            $0.api.tls = (certificate: $1, key: "")
        },
        .text("http.tls.key", help: "The TLS private key for the HTTP API (PEM file).") {
            $0.api.tls?.key = $1
        },
        .boolean(
            "http.plaintext", traits: [.bareFlag],
            help: "Allow HTTP without TLS on addresses other than loopback."
        ) { $0.api.allowPlaintext = $1 },
    ]

    static func finish(_ settings: inout Settings) throws {
        let given: Set<String> = settings.explicit
        settings.api.isListenExplicit = given.contains("http.listen")
        settings.api.isLoopbackExplicit = given.contains("http.loopback")
        guard given.contains("http.tls.certificate") == given.contains("http.tls.key") else {
            throw SettingsError("http.tls.certificate and http.tls.key must be set together")
        }
        guard hasTicketTLS(settings) else { return }
        if !settings.api.isListenExplicit { settings.api.listen = "0.0.0.0:7373" }
        if settings.api.tls == nil, !settings.api.allowPlaintext {
            let path: String = settings.mesh.directory.ticketTLS
            settings.api.tls = (certificate: path, key: path)
        }
    }

    private static func hasTicketTLS(_ settings: Settings) -> Bool {
        let directory: DataDirectory = settings.mesh.directory
        guard !directory.isJoined, let path = settings.joinTicket else {
            return FileManager.default.fileExists(atPath: directory.ticketTLS)
        }
        // The join reports a ticket that cannot be read.
        return (try? FirstJoin.ticket(at: path))?.provisioning?.tls.isEmpty == false
    }
}
