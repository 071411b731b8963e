// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Logging
internal import Mesh
internal import MeshHTTPServer
internal import NIOCore

/// Opens the API's listeners before the store is open, to report why the server is waiting.
struct StartupListeners: Sendable {
    let configuration: APIConfiguration
    let logger: Logger
    let limits: APILimits = APILimits(requestsPerSecond: nil, clock: SystemClock()) { _ in }

    /// Serves until the task is cancelled, or returns at once if the endpoint is not configured.
    func serve(_ audience: APIHandler.Audience, with handler: some RequestHandler) async throws {
        if audience == .operators { return try await serveSocket(with: handler) }
        guard let endpoint = configuration.endpoint(for: audience) else { return }
        if let refusal = configuration.refusal { throw APIError(reason: refusal) }
        let server = HTTPServer(
            name: "meshd", handler: handler, executor: globalConcurrentExecutor,
            connections: limits.connections, encryption: try encryption(for: audience))
        try await server.run(on: endpoint) {}
    }

    private func encryption(for audience: APIHandler.Audience) throws -> HTTPServer.Encryption? {
        guard audience != .monitors,
            let tls = try RenewableTLS(configuration, logger: logger)?.presented
        else { return nil }
        return { @Sendable local in try tls.handler(at: local) }
    }

    /// The socket is made private only after binding, so the handler must not trust its clients.
    private func serveSocket(with handler: some RequestHandler) async throws {
        let path: String = configuration.adminSocket
        let server = HTTPServer(
            name: "meshd", handler: handler, executor: globalConcurrentExecutor, connections: nil,
            encryption: nil)
        unlink(path)
        try await server.run(on: .unix(path: path)) { _ = chmod(path, 0o600) }
    }
}
