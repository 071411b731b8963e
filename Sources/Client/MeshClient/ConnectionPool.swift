// SPDX-License-Identifier: Apache-2.0

internal import MeshTLS
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import Synchronization

/// Keeps idle HTTP connections open for reuse.
final class ConnectionPool: Sendable {
    private static let idleMax = 16
    /// It is shorter than the server's idle timeout.
    private static let idleTimeout = TimeAmount.seconds(30)

    private struct State {
        var idle: [(number: UInt64, endpoint: Endpoint, channel: any Channel)] = []
        var lastNumber: UInt64 = 0
        /// TLS contexts by the path of their CA file.
        var tls: [String?: ClientTLS] = [:]
    }

    private let state = Mutex(State())

    deinit {
        for (_, _, channel) in state.withLock(\.idle) { channel.close(promise: nil) }
    }

    func take(_ endpoint: Endpoint) -> (any Channel)? {
        state.withLock { state in
            state.idle.removeAll { !$0.channel.isActive }
            return state.idle.lastIndex { $0.endpoint == endpoint }
                .map { state.idle.remove(at: $0).channel }
        }
    }

    /// Takes a connection back after a complete response, or closes it if the pool is full.
    func release(_ channel: any Channel, to endpoint: Endpoint) {
        let number: UInt64? = state.withLock { state in
            guard state.idle.count < Self.idleMax else { return nil }
            state.lastNumber += 1
            state.idle.append((state.lastNumber, endpoint, channel))
            return state.lastNumber
        }
        guard let number else { return channel.close(promise: nil) }
        channel.eventLoop.scheduleTask(in: Self.idleTimeout) { [weak self] in
            self?.closeIdle(number)
        }
    }

    private func closeIdle(_ number: UInt64) {
        let channel = state.withLock { state in
            state.idle.firstIndex { $0.number == number }
                .map { state.idle.remove(at: $0).channel }
        }
        channel?.close(promise: nil)
    }

    func connect(_ endpoint: Endpoint, for exchange: Exchange) async throws {
        let tls: (ClientTLS, String)? =
            if case .https(let host, _, _, let authority) = endpoint {
                (try self.tls(authority), host)
            } else { nil }
        let bootstrap = ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connectTimeout(min(exchange.timeout ?? .seconds(5), .seconds(5)))
            .channelInitializer { channel in
                exchange.associate(with: channel)
                return channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    if let (tls, host) = tls { try pipeline.addHandler(try tls.handler(for: host)) }
                    try pipeline.addHTTPClientHandlers()
                    try pipeline.addHandler(ExchangeHandler(first: exchange))
                }
            }
        switch endpoint {
        case .socket(let path): _ = try await bootstrap.connect(unixDomainSocketPath: path).get()
        case .http(let host, let port, _), .https(let host, let port, _, _):
            _ = try await bootstrap.connect(host: host, port: port).get()
        }
    }

    private func tls(_ authority: String?) throws -> ClientTLS {
        try state.withLock { state in
            if let known = state.tls[authority] { return known }
            let created: ClientTLS
            do { created = try ClientTLS(authority: authority) } catch {
                throw ClientError.noTLS("\(error)")
            }
            state.tls[authority] = created
            return created
        }
    }
}
