// SPDX-License-Identifier: Apache-2.0

internal import Glibc
public import Logging
public import Mesh
internal import MeshAPI
internal import MeshBasics
internal import MeshCore
internal import MeshHTTPServer
internal import MeshReplication
internal import MeshTLS
internal import NIOCore

/// The settings of the HTTP API.
public struct APIConfiguration: Sendable {
    /// `host:port` for local apps; nil for none.
    public var listen: String? = "127.0.0.1:7373"
    /// Whether the operator set `listen`, which means that a loopback address is intended.
    package var isListenExplicit: Bool = false
    /// The admin socket's path.
    public var adminSocket: String
    /// Names of this host that requests may use, besides addresses and `localhost`.
    public var hosts: [String] = []
    /// Origins whose pages may use this server, such as `http://menu.example:8080`.
    public var origins: [String] = []
    /// The URLs to advertise, as `http://HOST:PORT`, if they differ from `listen`.
    public var urls: [String] = []
    /// Whether to advertise the API by DNS-SD, unless it listens only on loopback.
    public var isAnnounced = true
    /// Whether clients on this host need a token too. If not, all its users can use all records.
    public var loopbackNeedsToken: Bool = true { didSet { isLoopbackExplicit = true } }
    /// Whether the operator has chosen `loopbackNeedsToken`, so that a refusal is intended.
    package var isLoopbackExplicit: Bool = false
    /// Whether addresses other than loopback may be served without TLS.
    public var allowPlaintext = false
    /// The requests per second that each client may send; 0 for no limit. Nil allows 10,000 from
    /// other hosts and any number from loopback.
    public var requestsPerSecond: Int?
    /// The paths of the PEM certificate and private key; nil disables TLS.
    public var tls: (certificate: String, key: String)?
    /// Where a renewal of that certificate is saved; nil keeps it only in the store.
    package var renewalFile: String?
    let certificateNames: CertificateNames = CertificateNames()

    /// The names that requests may use, which can include a certificate's wildcards.
    var acceptedHosts: [String] { hosts + certificateNames.all + publicNames.hosts }
    var publicNames: PublicNames { certificateNames.publicNames }

    /// Whether published content is served without a token.
    public var contentOpen = false
    /// A separate `host:port` for content, which gives its pages their own origin. With nil,
    /// content is served on `listen`.
    public var contentListen: String?
    /// Whether browsers open published pages on the port of `listen` plus 10,000, which serves the
    /// API but not the console. Nil is like false, with a warning. `contentListen` overrides it.
    public var usesPagePort: Bool?
    /// An additional `host:port` that serves metrics and health probes without a token.
    public var metricsListen: String?

    /// Supplies the last lines of the log for remote diagnostics.
    public var logTail: @Sendable () -> [String] = { [] }

    /// Creates the default configuration.
    public init(adminSocket: String) { self.adminSocket = adminSocket }

    package var scheme: String { tls == nil ? "http://" : "https://" }

    /// Where programs on this host reach `/content`; nil if no TCP port serves it.
    var localOrigin: String? {
        guard let address = address(for: .content) ?? address(for: .apps) else { return nil }
        let host: String =
            ["0.0.0.0": "127.0.0.1", "::": "::1"][address.bareHost] ?? address.bareHost
        return "\(scheme)\(host.contains(":") ? "[\(host)]" : host):\(address.port)"
    }

    var hasPagePort: Bool { usesPagePort == true && contentListen == nil && listen != nil }

    /// Whether published pages run on the console's origin.
    var sharesOrigin: Bool { contentListen == nil && !hasPagePort }

    /// Where an audience is served over TCP; nil if it is not.
    func address(for audience: APIHandler.Audience) -> Address? {
        let text: String? =
            switch audience {
            case .operators: nil
            case .apps: listen
            case .pages: hasPagePort ? listen : nil
            case .content: contentListen
            case .monitors: metricsListen
            }
        guard let address = text.flatMap({ Address($0) }) else { return nil }
        guard audience == .pages else { return address }
        return Address(host: address.host, port: PagePort.of(apiPort: address.port))
    }

    func endpoint(for audience: APIHandler.Audience) -> Endpoint? {
        guard let address: Address = address(for: audience) else { return nil }
        // Until the host has an IPv4 address, `localhost` resolves only to IPv6.
        let host: String = address.bareHost == "localhost" ? "127.0.0.1" : address.bareHost
        return .tcp(host: host, port: Int(address.port))
    }

    /// Why the configuration is invalid; nil if it is valid.
    public var refusal: String? {
        let flaws: [String?] = [
            SettingFormat.origins.flaw(of: .list(origins), for: "http.origins"),
            SettingFormat.urls.flaw(of: .list(urls), for: "http.urls"),
            SettingFormat.requestRate.flaw(of: .number(requestsPerSecond ?? 0), for: "http.rate"),
        ]
        if let flaw: String = flaws.compactMap(\.self).first { return flaw }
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
}

/// Serves a node's HTTP API on the admin socket and on the ports for apps, content and metrics.
///
/// Each listener has an `APIHandler`. Before it reads a body, it authenticates the client
/// (`Gatekeeper`), applies `APILimits`, finds the route (`RouteTable`) and checks its permission.
/// The request then runs in one of the `Resources`, or `ShardRequestRouter` sends it to the central
/// server that has the data. Every error becomes a problem document (RFC 9457).
public struct APIServer: Sendable {
    private let node: MeshNode
    private let configuration: APIConfiguration
    private let logger: Logger
    private let limits: APILimits
    private let meter = RequestMeter()
    private let passes: ContentPasses
    private let pages: PageOrigin
    private let timeouts: ClientTimeoutLog

    /// Makes a server for a node.
    public init(node: MeshNode, configuration: APIConfiguration, logger: Logger) {
        self.node = node
        var configuration = configuration
        // A client that found the server by DNS-SD uses the advertised host name.
        if configuration.isAnnounced {
            configuration.hosts.append(ServiceAdvertiser.host(of: node.certificate))
        }
        self.configuration = configuration
        self.logger = logger
        passes = ContentPasses(clock: node.clock)
        pages = PageOrigin(configuration: configuration, content: node.content)
        node.content.setProbeOrigin(configuration.localOrigin)
        timeouts = ClientTimeoutLog(logger: logger)
        node.process.serveLogs(from: configuration.logTail)
        limits = APILimits(requestsPerSecond: configuration.requestsPerSecond, clock: node.clock) {
            node.count($0)
        }
    }

    /// How many endpoints are opened.
    public var endpoints: Int {
        (configuration.hasPagePort ? 2 : 1)
            + [configuration.listen, configuration.contentListen, configuration.metricsListen]
            .count { $0 != nil }
    }

    /// Serves until the task is cancelled.
    ///
    /// - Parameter ready: called for each endpoint once it is open.
    public func run(ready: @escaping @Sendable () async -> Void) async throws {
        if let refusal = configuration.refusal { throw APIError(reason: refusal) }
        let renewable: RenewableTLS? = try RenewableTLS(
            configuration, sharedAddress: node.configuration.siteAddress, logger: logger)
        let tls: PresentedCertificate? = renewable?.presented
        let watcher = CertificateWatcher(
            directory: node.tlsDirectory, monitor: node.fleet.monitor, logger: logger)
        let loading = Task(executorPreference: node.disk.readers) {
            PublicCertificateWatcher(
                node: node, tls: renewable?.tls, names: configuration.certificateNames,
                logger: logger)
        }
        let publicWatcher: PublicCertificateWatcher = await loading.value
        await node.clients.watchLoopback(
            chosen: configuration.isLoopbackExplicit ? configuration.loopbackNeedsToken : nil)
        try await withThrowingTaskGroup(of: Void.self) { tasks in
            tasks.addTask(executorPreference: node.disk.readers) {
                await publicWatcher.run(on: node.clock)
            }
            tasks.addTask { try await serveSocket(ready: ready) }
            let endpoints = AppEndpoints(
                siteDirectory: node.siteDirectory, advertiser: node.makeAdvertiser(),
                mesh: node.configuration, configuration: configuration)
            tasks.addTask(executorPreference: node.disk.readers) {
                await endpoints.advertise(on: node.clock)
            }
            let urls = URLCheck(addresses: endpoints.own, site: node.siteDirectory, tls: tls)
            tasks.addTask(executorPreference: node.disk.readers) {
                await urls.run(reportingTo: node.clients, on: node.clock)
            }
            if let renewable {
                tasks.addTask { await warnOfExpiry(of: renewable.tls) }
                tasks.addTask(executorPreference: node.disk.readers) {
                    await watcher.run(renewable, on: node.clock)
                }
            } else {
                tasks.addTask(executorPreference: node.disk.readers) { await watcher.withdraw() }
            }
            for audience: APIHandler.Audience in [.apps, .content, .monitors] {
                guard let endpoint = configuration.endpoint(for: audience) else { continue }
                tasks.addTask {
                    // The metrics port neither receives nor reveals secrets.
                    let tls = audience == .monitors ? nil : tls
                    try await serve(endpoint, audience, tls: tls, ready: ready)
                }
            }
            if let endpoint = configuration.endpoint(for: .pages) {
                tasks.addTask {
                    await pages.listen(logger: logger, ready: ready) {
                        try await serve(endpoint, .pages, tls: tls, ready: $0)
                    }
                }
            }
            // The first failure, such as a port in use, stops all listeners.
            while try await tasks.next() != nil {}
        }
    }

    /// Logs a daily warning near the certificate's expiry, which would lock out all clients.
    private func warnOfExpiry(of tls: ServerTLS) async {
        while !Task.isCancelled {
            let days = (tls.expiry - Int(node.clock.wallMilliseconds / 1000)) / 86_400
            if days < Self.daysOfWarning {
                let state =
                    days < 0 ? "has expired, so clients reject it" : "expires in \(days) days"
                logger.log(.certificateEnds, "http.tls.certificate: the certificate \(state)")
            }
            try? await node.clock.sleep(for: .seconds(86_400), tolerance: .seconds(600))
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
        var isFirst: Bool = true
        repeat {
            unlink(path)
            // Binding under this umask leaves no moment at which other users could connect.
            let mask = umask(0o077)
            do {
                return try await serve(.unix(path: path), .operators, tls: nil) { [isFirst] in
                    umask(mask)
                    chmod(path, 0o600)
                    if isFirst { await ready() }
                }
            } catch let error as APIError where error.isOutOfSpace {
                umask(mask)
                if isFirst {
                    logger.log(.diskFull, "Waiting for space to create \(error)")
                    await ready()
                }
            }
            isFirst = false
        } while (try? await node.clock.sleep(for: .seconds(1))) != nil
    }

    private func setting(_ audience: APIHandler.Audience) -> String {
        switch audience {
        case .operators: "the admin socket \(configuration.adminSocket)"
        case .apps: "http.listen: \(configuration.listen ?? "-")"
        case .pages: "the page port \(configuration.address(for: .pages)?.description ?? "-")"
        case .content: "content.listen: \(configuration.contentListen ?? "-")"
        case .monitors: "metrics.listen: \(configuration.metricsListen ?? "-")"
        }
    }

    private func serve(
        _ endpoint: Endpoint, _ audience: APIHandler.Audience, tls: PresentedCertificate?,
        ready: @escaping @Sendable () async -> Void
    ) async throws {
        let resources = Resources(
            node: node, configuration: configuration, feeds: limits.feeds, polls: limits.polls,
            meter: meter, passes: passes, pages: pages)
        let handler = APIHandler(
            disk: node.disk, content: node.content, activity: node.activity,
            gate: Gatekeeper(
                tokens: node.trust.tokens, siteDirectory: node.siteDirectory,
                audience: audience, configuration: configuration),
            audience: audience, limits: limits, resources: resources, clients: node.clients)
        if audience == .operators {
            let forwarder = ShardForwarder(resources: resources)
            node.shards.serve(ShardForwarder.topic) { try await forwarder.serve($0) }
            node.shards.serve(StaleSiteMonitor.topic, by: node.staleSites.serve)
            resources.pairings.serveCentre()
        }
        defer {
            if audience == .operators {
                resources.pairings.remote.responder.servePairing(by: nil)
                node.shards.serve(ShardForwarder.topic, by: nil)
                node.shards.serve(StaleSiteMonitor.topic, by: nil)
            }
        }
        var encryption: HTTPServer.Encryption?
        if let tls { encryption = { try tls.handler(at: $0) } }
        let server = HTTPServer(
            name: "meshd", handler: handler, executor: node.disk.readers,
            connections: audience == .operators ? nil : limits.connections, encryption: encryption
        ) { [node, timeouts, listener = setting(audience)] timeout in
            node.count(.httpClientTimedOut)
            timeouts.record(timeout, listener: listener)
        }
        do {
            try await server.run(on: endpoint, ready: ready)
        } catch let error as IOError {
            let cause = SystemError(setting(audience), code: error.errnoCode)
            throw APIError(reason: cause.description, isOutOfSpace: cause.isOutOfSpace)
        }
    }
}

/// Why the API cannot be served.
public struct APIError: Error, CustomStringConvertible {
    let reason: String
    var isOutOfSpace: Bool = false
    /// A message for the operator.
    public var description: String { reason }
}
