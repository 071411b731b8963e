// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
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
        /// The addresses whose servers are verified by their `AddressName`.
        var addressNames: [String: String] = [:]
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
        _ = try await dial(endpoint, for: exchange).get()
    }

    /// - Parameter name: the name to verify, in place of the endpoint's host.
    private func dial(_ endpoint: Endpoint, for exchange: Exchange, as name: String? = nil) throws
        -> EventLoopFuture<any Channel>
    {
        let tls: (ClientTLS, name: String)? =
            if case .https(let host, _, _, let authority) = endpoint {
                (try self.tls(authority), name ?? state.withLock { $0.addressNames[host] } ?? host)
            } else { nil }
        let bootstrap = ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connectTimeout(min(exchange.timeout ?? .seconds(5), .seconds(5)))
            .channelInitializer { channel in
                exchange.associate(with: channel)
                return channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    if let (tls, name) = tls { try pipeline.addHandler(try tls.handler(for: name)) }
                    try pipeline.addHTTPClientHandlers()
                    try pipeline.addHandler(
                        ExchangeHandler(first: exchange) {
                            self.redial(endpoint, for: exchange, as: tls?.name, after: $0)
                        })
                }
            }
        switch endpoint {
        case .socket(let path): return bootstrap.connect(unixDomainSocketPath: path)
        case .http(let host, let port, _), .https(let host, let port, _, _):
            return bootstrap.connect(host: host, port: port)
        }
    }

    /// Asks for the name of an address whose certificate was rejected, before anything was sent.
    /// That is not the first choice, because a proxy may refuse a name that it does not know.
    private func redial(
        _ endpoint: Endpoint, for exchange: Exchange, as tried: String?, after error: any Error
    ) -> Bool {
        guard case .https(let host, _, _, _) = endpoint else { return false }
        let name: String? =
            tried == host && TLSError.isUntrusted(error) ? AddressName.all(of: host).first : nil
        state.withLock { $0.addressNames[host] = name }
        guard let name, let channel = try? dial(endpoint, for: exchange, as: name) else {
            return false
        }
        channel.whenFailure { exchange.parts.finish(throwing: ClientError.unreachable("\($0)")) }
        return true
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
