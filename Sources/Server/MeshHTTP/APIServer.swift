// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
public import Logging
public import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer
internal import MeshReplication
internal import MeshTLS
internal import NIOCore

/// Where the HTTP API is served.
public struct APIConfiguration: Sendable {
    /// `host:port` for local apps; nil for none.
    public var listen: String? = "127.0.0.1:7373"
    /// Whether the operator has chosen `listen`, so that loopback is no oversight.
    package var isListenExplicit: Bool = false
    /// The admin socket's path.
    public var adminSocket: String
    /// Names of this host that requests may use, besides addresses and `localhost`.
    public var hosts: [String] = []
    /// Origins whose pages may use this server, such as `http://menu.example:8080`.
    public var origins: [String] = []
    /// Where apps reach this server, as `http://HOST:PORT`, where that is not where it listens.
    public var urls: [String] = []
    /// Whether apps on the segment find this server by DNS-SD, where it serves other hosts.
    public var isAnnounced = true
    /// Asks programs on this host for a token too.
    public var loopbackNeedsToken = false
    /// Serves other addresses than loopback without TLS.
    public var allowPlaintext = false
    /// The requests per second that each client may send; 0 for no limit. Nil allows 10,000 from
    /// other hosts and any number from loopback.
    public var requestsPerSecond: Int?
    /// Uses the feed format, server names and batch content type of release bf53ad9.
    public var isLegacy = false
    /// Answers SQL with this partition's part, as release 0.2.0 did, instead of refusing it.
    public var allowsPartialSQL: Bool = false
    /// The server's certificate and its key, as paths of files in PEM; nil serves without TLS.
    public var tls: (certificate: String, key: String)?
    /// Where a renewal of that certificate is saved; nil keeps it only in the store.
    package var renewalFile: String?

    /// Serves content to everybody who reaches the port, without a token.
    public var contentOpen = false
    /// `host:port` for content alone, which gives its pages an origin of their own; nil serves it
    /// beside the API.
    public var contentListen: String?
    /// `host:port` for monitors: metrics and whether the server is well, to everybody who reaches
    /// the port; nil serves them beside the API alone.
    public var metricsListen: String?

    /// The last lines of the log, for an operator who asks from afar.
    public var logTail: @Sendable () -> [String] = { [] }

    /// The defaults.
    public init(adminSocket: String) { self.adminSocket = adminSocket }

    /// Why the configuration is refused; nil if it is not.
    public var refusal: String? {
        for origin in origins where !Self.isOrigin(origin) {
            return "http.origins: expected https://HOST or http://HOST:PORT, not '\(origin)'"
        }
        for url in urls where AppAddresses([url]).urls.isEmpty {
            return "http.urls: expected http://HOST:PORT, not '\(url)'"
        }
        if let rate = requestsPerSecond, !RequestRate.validSettings.contains(rate) {
            return "http.rate must be 1 to 1000000 requests per second, or 0 for unlimited"
        }
        let isSafe = allowPlaintext || tls != nil
        return Self.refusal(of: listen, "http.listen", isOpen: isSafe)
            ?? Self.refusal(of: contentListen, "content.listen", isOpen: isSafe || contentOpen)
            ?? Self.refusal(of: metricsListen, "metrics.listen", isOpen: true)
    }

    private static func refusal(of listen: String?, _ name: String, isOpen: Bool) -> String? {
        guard let listen else { return nil }
        guard let host = Address(listen)?.bareHost else {
            return "\(name): '\(listen)' is not HOST:PORT"
        }
        if host == "localhost" || host == "::1" || host.hasPrefix("127.") || isOpen { return nil }
        return """
            \(name): \(host) is not loopback, so tokens would cross the network unencrypted (set \
            http.tls.certificate and http.tls.key, or accept the risk with http.plaintext: true)
            """
    }

    /// Whether a text is an origin as browsers write it: scheme and host, no path.
    private static func isOrigin(_ text: String) -> Bool {
        for scheme in ["http://", "https://"] where text.hasPrefix(scheme) {
            let host = text.dropFirst(scheme.count)
            return !host.isEmpty && !host.contains("/") && host == host.lowercased()
        }
        return false
    }
}

/// Serves a node's records, status and changes over HTTP: one port for apps, one socket for the
/// operator.
public struct APIServer: Sendable {
    private let node: MeshNode
    private let configuration: APIConfiguration
    private let logger: Logger
    private let limits: APILimits
    private let meter = RequestMeter()
    private let passes = ContentPasses()
    private let timeouts: ClientTimeoutLog

    /// Makes a server for a node.
    public init(node: MeshNode, configuration: APIConfiguration, logger: Logger) {
        self.node = node
        var configuration = configuration
        // Whoever has found the server by DNS-SD may call it by the name that he was given.
        if configuration.isAnnounced {
            configuration.hosts.append(ServiceOffer.host(of: node.certificate))
        }
        self.configuration = configuration
        self.logger = logger
        timeouts = ClientTimeoutLog(logger: logger)
        node.fleet.inquiries.serveLogs(from: configuration.logTail)
        limits = APILimits(requestsPerSecond: configuration.requestsPerSecond) { node.count($0) }
    }

    /// How many endpoints are opened.
    public var endpoints: Int {
        1
            + [configuration.listen, configuration.contentListen, configuration.metricsListen]
            .count { $0 != nil }
    }

    /// Serves until the task is cancelled.
    ///
    /// - Parameter ready: called for each endpoint once it is open.
    public func run(ready: @escaping @Sendable () async -> Void) async throws {
        if let refusal = configuration.refusal { throw APIError(reason: refusal) }
        let renewable: RenewableTLS? = try RenewableTLS(configuration, logger: logger)
        let tls: ServerTLS? = renewable?.tls
        let watcher = CertificateWatcher(
            directory: node.tlsDirectory, monitor: node.fleet.monitor, logger: logger)
        try await withThrowingTaskGroup(of: Void.self) { tasks in
            tasks.addTask { try await serveSocket(ready: ready) }
            let endpoints = AppEndpoints(
                siteDirectory: node.siteDirectory, offer: node.makeServiceOffer(),
                mesh: node.configuration, configuration: configuration)
            tasks.addTask(executorPreference: node.disk.readers) { await endpoints.tell() }
            let urls: URLCheck = URLCheck(own: endpoints.own, site: node.siteDirectory, tls: tls)
            tasks.addTask(executorPreference: node.disk.readers) {
                await urls.run(reportingTo: node.clients)
            }
            if let renewable {
                tasks.addTask { await remind(of: renewable.tls) }
                tasks.addTask(executorPreference: node.disk.readers) {
                    await watcher.run(renewable)
                }
            } else {
                tasks.addTask(executorPreference: node.disk.readers) { await watcher.withdraw() }
            }
            for (listen, face) in [
                (configuration.listen, APIHandler.Audience.apps),
                (configuration.contentListen, .content),
                (configuration.metricsListen, .monitors),
            ] {
                guard let address = listen.flatMap({ Address($0) }) else { continue }
                let (host, port) = (address.bareHost, Int(address.port))
                // A host that has no IPv4 yet knows the name by IPv6 alone.
                let known = host == "localhost" ? "127.0.0.1" : host
                tasks.addTask {
                    // A monitor brings no secret, and is shown none.
                    let tls = face == .monitors ? nil : tls
                    try await serve(.tcp(host: known, port: port), face, tls: tls, ready: ready)
                }
            }
            // The first that fails ends all: a port that is taken is not waited for.
            while try await tasks.next() != nil {}
        }
    }

    /// Says each day that a certificate ends soon: then no app could reach this server.
    private func remind(of tls: ServerTLS) async {
        while !Task.isCancelled {
            let days = (tls.end - Int(Date().timeIntervalSince1970)) / 86_400
            if days < Self.daysOfWarning {
                let what =
                    days < 0 ? "has expired, so clients reject it" : "expires in \(days) days"
                logger.log(.certificateEnds, "http.tls.certificate: the certificate \(what)")
            }
            try? await Task.sleep(for: .seconds(86_400), tolerance: .seconds(600))
        }
    }

    private static let daysOfWarning = 30

    private func serveSocket(ready: @escaping @Sendable () async -> Void) async throws {
        let path = configuration.adminSocket
        if let refusal = node.disk.refusal {
            // The node restarts once the disk accepts writes, and creates the socket then.
            logger.log(.diskReadOnly, "Running without the admin socket: \(refusal)")
            return await ready()
        }
        unlink(path)
        // The socket is made under this mask, so that it is never open to others, not for a moment.
        let mask = umask(0o177)
        try await serve(.unix(path: path), .operators, tls: nil) {
            umask(mask)
            chmod(path, 0o600)
            await ready()
        }
    }

    /// What an operator changes where the endpoint cannot be opened.
    private func setting(_ face: APIHandler.Audience) -> String {
        switch face {
        case .operators: "the admin socket \(configuration.adminSocket)"
        case .apps: "http.listen: \(configuration.listen ?? "-")"
        case .content: "content.listen: \(configuration.contentListen ?? "-")"
        case .monitors: "metrics.listen: \(configuration.metricsListen ?? "-")"
        }
    }

    private func serve(
        _ endpoint: Endpoint, _ face: APIHandler.Audience, tls: ServerTLS?,
        ready: @escaping @Sendable () async -> Void
    ) async throws {
        let resources = Resources(
            node: node, configuration: configuration, feeds: limits.feeds, meter: meter,
            passes: passes)
        let handler = APIHandler(
            disk: node.disk, content: node.content, activity: node.activity,
            gate: Gatekeeper(
                tokens: node.trust.tokens, siteDirectory: node.siteDirectory,
                isAdminSocket: face == .operators, configuration: configuration),
            audience: face, limits: limits, resources: resources, clients: node.clients)
        if face == .operators {
            let forwarding = Forwarding(resources: resources)
            node.partitions.serve(Forwarding.topic) { try await forwarding.serve($0) }
        }
        defer { if face == .operators { node.partitions.serve(Forwarding.topic, by: nil) } }
        var encryption: HTTPServer.Encryption?
        if let tls { encryption = { try tls.handler() } }
        let server = HTTPServer(
            name: "meshd", handler: handler, executor: node.disk.readers,
            connections: face == .operators ? nil : limits.connections, encryption: encryption
        ) { [node, timeouts, listener = setting(face)] timeout in
            node.count(.httpClientTimedOut)
            timeouts.record(timeout, listener: listener)
        }
        do {
            try await server.run(on: endpoint, ready: ready)
        } catch let error as IOError {
            let why = String(cString: strerror(error.errnoCode))
            throw APIError(reason: "\(setting(face)): \(why)")
        }
    }
}

/// Why the API cannot be served.
public struct APIError: Error, CustomStringConvertible {
    let reason: String
    /// The reason, for a person.
    public var description: String { reason }
}
