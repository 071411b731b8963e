// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshCrypto
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

/// Routes that need no token: health probes, the site's server list and the browser client.
struct ServerResource: Sendable {
    private static let livenessTimeout = Duration.seconds(5)

    private static let clientScript = ByteBuffer(bytes: ClientScript.bytes)
    private static let clientTag = String(Blake2b.hash(ClientScript.bytes).description.prefix(32))

    let siteDirectory: SiteDirectory
    let control: NodeControl

    func browserClient(_ call: Call) throws -> Response {
        var headers: Fields = [.cacheControl: "no-cache", .eTag: "\"\(Self.clientTag)\""]
        if try call.request.isNotModified(Self.clientTag) {
            return Response(status: .notModified, headers: headers)
        }
        headers[.contentType] = "text/javascript; charset=utf-8"
        return Response(status: .ok, headers: headers, body: .bytes(Self.clientScript))
    }

    func list(_ call: Call, names: PublicNames) async throws -> Response {
        var view: ServersView = try await siteDirectory.servers()
        let authority: String = call.request.authority
        for (index, server) in view.servers.enumerated() {
            let urls: [String] = names.urls(
                server.urls, of: server.server, seenFrom: Gatekeeper.host(of: authority))
            view.servers[index].urls =
                server.here ? urls.map { SiteOrigins.url($0, seenFrom: authority) } : urls
        }
        return try .json(view)
    }

    /// A server that fails this probe should be restarted.
    func liveness() async -> Response {
        let (results, result) = AsyncStream.makeStream(of: Bool.self)
        // Unstructured, because a stuck engine would never let a child task finish.
        Task {
            await control.pingEngine()
            result.yield(true)
        }
        let timer = Task {
            try? await Task.sleep(for: Self.livenessTimeout)
            result.yield(false)
        }
        defer { timer.cancel() }
        let isAlive = await results.first { _ in true } ?? false
        return Self.probe(failure: isAlive ? nil : "the engine does not respond")
    }

    /// Applications should use another server while this probe fails.
    func readiness() async -> Response { Self.probe(failure: await control.unreadyReason()) }

    private static func probe(failure: String?) -> Response {
        .plain((failure ?? "ok") + "\n", status: failure == nil ? .ok : .serviceUnavailable)
    }
}

extension ServerResource {
    static let routes: [Route] = [
        Route(
            .GET, "/livez",
            summary: "Check whether the server is alive.",
            permission: .anybody, placement: .local, traits: [.monitoring],
            responses: probeResponses(failure: "The server should be restarted."),
            handler: .task { api, _ in await api.servers.liveness() }),
        Route(
            .GET, "/readyz",
            summary: "Check whether the server is ready for clients.",
            permission: .anybody, placement: .local, traits: [.monitoring],
            responses: probeResponses(failure: "Clients should use another server."),
            handler: .task { api, _ in await api.servers.readiness() }),
        Route(
            .GET, "/v1/servers",
            summary: "List the servers of the site and their API addresses.",
            permission: .anybody, placement: .local,
            responses: [.ok(AppSchemas.servers)],
            handler: .task { try await $0.servers.list($1, names: $0.configuration.publicNames) }),
        Route(
            .GET, "/client.js",
            summary:
                "Get the browser client: a JavaScript module with failover, live lists and an offline write queue.",
            permission: .anybody, placement: .local,
            parameters: Parameter.readConditions,
            responses: [
                .status(200, "The module.", content: ["text/javascript": .anyText]), .notModified,
            ],
            handler: .inline { .now(try $0.servers.browserClient($1)) }),
    ]

    private static func probeResponses(failure: String) -> [ResponseDescription] {
        [
            .status(200, "The check passed.", content: ["text/plain": .anyText]),
            .status(503, "\(failure) The body says why.", content: ["text/plain": .anyText]),
        ]
    }
}
