// SPDX-License-Identifier: Apache-2.0

package import NIOCore
internal import NIOPosix
internal import Synchronization

/// The channel event that tells connections that the server is shutting down.
struct ServerShutdown: Sendable {}

package enum Endpoint: Sendable {
    case tcp(host: String, port: Int)
    case unix(path: String)
}

/// An HTTP/1.1 server on SwiftNIO for one TCP port or Unix socket.
///
/// A connection's pipeline is `TransferMonitor` (timeouts), optional TLS, `ConnectionGuard`
/// (limits), `RequestScanner` (parsing) and `HTTPConnection`, which calls the `RequestHandler`. The
/// handler admits each request by its head, so a refused body is never held in memory. Work that
/// may block runs on `executor`, never on an event loop.
package final class HTTPServer: Sendable {
    /// How long connections may take to finish during shutdown.
    private static let shutdownSeconds: Int64 = 2

    static let headBytesMax = 32 * 1024
    static let fieldBytesMax = 8 * 1024
    static let fieldCountMax = 64

    /// The value of `Retry-After` when a limit is exceeded.
    package static let retryAfterSeconds = 1

    /// Makes the channel handler that encrypts one connection.
    package typealias Encryption = @Sendable (_ local: SocketAddress?) throws -> any ChannelHandler

    let handler: any RequestHandler
    let executor: any TaskExecutor
    let encryption: Encryption?
    let dates: HTTPDates
    let cache = ReplayCache()
    private let name: String
    private let connections: ConnectionLimiter?
    private let onTimeout: @Sendable (ClientTimeout) -> Void

    /// - Parameters:
    ///   - name: the value of the `Server` header.
    ///   - executor: runs everything that may block.
    ///   - connections: limits TCP connections; nil for no limit.
    ///   - onTimeout: called on an event loop for each client that makes too little progress.
    package init(
        name: String, handler: any RequestHandler, executor: any TaskExecutor,
        connections: ConnectionLimiter?, encryption: Encryption?,
        onTimeout: @escaping @Sendable (ClientTimeout) -> Void = { _ in }
    ) {
        self.name = name
        self.handler = handler
        self.executor = executor
        self.connections = connections
        self.encryption = encryption
        self.onTimeout = onTimeout
        dates = HTTPDates(serverName: name)
    }

    func complete(_ response: inout Response, to request: Request, adding more: Fields) {
        // Under TLS, compressed lengths would reveal the content to an eavesdropper (CRIME).
        if encryption == nil { response = response.compressed(for: request) }
        handler.decorate(&response, for: request)
        for (field, value) in more.entries {
            // A header that both have is a list, such as Vary.
            response.headers[field] =
                response.headers[field].map { $0.contains(value) ? $0 : "\($0), \(value)" } ?? value
        }
        if encryption != nil, let cookie = response.headers[.setCookie] {
            response.headers[.setCookie] = cookie + "; Secure"
        }
    }

    /// Serves until the task is cancelled.
    ///
    /// - Parameter ready: called once connections are accepted.
    package func run(on endpoint: Endpoint, ready: @escaping @Sendable () async -> Void)
        async throws
    {
        let open = OpenConnections()
        let listener = try await bind(endpoint, open)
        await ready()
        await withTaskCancellationHandler {
            try? await listener.closeFuture.get()
        } onCancel: {
            listener.close(promise: nil)
        }
        let remaining = open.shutDown()
        for channel in remaining {
            channel.pipeline.fireUserInboundEventTriggered(ServerShutdown())
            channel.eventLoop.scheduleTask(in: .seconds(Self.shutdownSeconds)) {
                channel.close(promise: nil)
            }
        }
        for channel in remaining { try? await channel.closeFuture.get() }
        cache.removeAll()
    }

    private func bind(_ endpoint: Endpoint, _ open: OpenConnections) async throws -> any Channel {
        // The fast parser, `PlainHead`, needs a request's whole head to arrive in one read.
        let buffers = AdaptiveRecvByteBufferAllocator(
            minimum: PlainHead.bytesMax, initial: PlainHead.bytesMax, maximum: 1 << 16)
        let bootstrap = ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .serverChannelOption(.backlog, value: 512)
            .serverChannelInitializer { channel in
                // Without a pause, a process that is out of descriptors would spin on `accept`.
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(AcceptBackoffHandler())
                }
            }
            .childChannelOption(.maxMessagesPerRead, value: 1)
            .childChannelOption(.recvAllocator, value: buffers)
            .childChannelOption(.allowRemoteHalfClosure, value: true)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    open.add(channel)
                    try self.prepare(channel)
                }
            }
        switch endpoint {
        case .tcp(let host, let port):
            return
                try await bootstrap
                .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
                .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
                .bind(host: host, port: port).get()
        case .unix(let path):
            return try await bootstrap.bind(unixDomainSocketPath: path).get()
        }
    }

    private func prepare(_ channel: any Channel) throws {
        let pipeline = channel.pipeline.syncOperations
        // A client that stops reading (a pager, say) times out only if connections are limited.
        // Otherwise it keeps nobody else out.
        let monitor = TransferMonitor(limitsResponses: connections != nil, onTimeout: onTimeout)
        try pipeline.addHandler(monitor)
        if let encryption { try pipeline.addHandler(try encryption(channel.localAddress)) }
        let gate: ConnectionGuard? = connections.map {
            ConnectionGuard(connections: $0, serverName: name)
        }
        if let gate { try pipeline.addHandler(gate) }
        let connection = HTTPConnection(
            server: self, monitor: monitor, gate: gate,
            peer: Peer(channel.remoteAddress, on: ObjectIdentifier(channel)))
        try pipeline.addHandlers([RequestScanner(for: connection), connection])
    }
}

/// Tracks a server's connections, so that it can close them on shutdown.
private final class OpenConnections: Sendable {
    private struct State {
        var channels: [ObjectIdentifier: any Channel] = [:]
        var isShutDown = false
    }

    private let state = Mutex(State())

    func add(_ channel: any Channel) {
        let id = ObjectIdentifier(channel)
        let isShutDown = state.withLock { state in
            state.channels[id] = channel
            return state.isShutDown
        }
        channel.closeFuture.whenComplete { _ in
            self.state.withLock { $0.channels[id] = nil }
        }
        if isShutDown { channel.close(promise: nil) }
    }

    /// Returns the open connections. Any that is added later is closed at once.
    func shutDown() -> [any Channel] {
        state.withLock { state in
            state.isShutDown = true
            return Array(state.channels.values)
        }
    }
}
