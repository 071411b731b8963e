// SPDX-License-Identifier: Apache-2.0

import Glibc
import MeshBridgeCore
import MeshTLS
import NIOCore
import NIOPosix
import NIOTLS

/// Opens TCP connections, with TLS where the URL asks for it.
enum Dialer {
    private static let timeout = TimeAmount.seconds(10)

    static func connect<Handler: ChannelHandler & SendableMetatype>(
        _ broker: Broker, attempt: Int, makeHandler: @escaping @Sendable () -> Handler
    ) async throws -> (any Channel, NIOLoopBound<Handler>) {
        let (address, credentials) = (broker.address(attempt: attempt), broker.credentials)
        let tls =
            broker.usesTLS
            ? try ClientTLS(authority: credentials.caFile, identity: credentials.identity) : nil
        let bootstrap = ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connectTimeout(timeout)
        do {
            return try await bootstrap.connect(host: address.host, port: address.port) { channel in
                channel.eventLoop.makeCompletedFuture {
                    let (pipeline, handler) = (channel.pipeline.syncOperations, makeHandler())
                    if let tls { try pipeline.addHandler(try tls.handler(for: address.host)) }
                    try pipeline.addHandler(handler)
                    return (channel, NIOLoopBound(handler, eventLoop: channel.eventLoop))
                }
            }
        } catch {
            throw BridgeError("cannot connect to \(address.authority): \(reason(of: error))")
        }
    }

    static func reason(of error: any Error) -> String {
        let first = (error as? NIOConnectionError)?.connectionErrors.first?.error ?? error
        return TLSError.reason(of: first)
            ?? (first as? IOError).map { String(cString: strerror($0.errnoCode)) } ?? "\(first)"
    }

    /// Connects, completes the TLS handshake if there is one, and disconnects.
    static func probe(_ broker: Broker) async throws {
        let (outcome, continuation) = AsyncThrowingStream.makeStream(of: Never.self)
        let (channel, _) = try await connect(broker, attempt: 0) { HandshakeWatcher(continuation) }
        defer { channel.close(promise: nil) }
        guard broker.usesTLS else { return }
        channel.eventLoop.scheduleTask(in: timeout) {
            continuation.finish(throwing: BridgeError("the TLS handshake timed out"))
        }
        for try await _ in outcome {}
    }
}

private final class HandshakeWatcher: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let outcome: AsyncThrowingStream<Never, any Error>.Continuation

    init(_ outcome: AsyncThrowingStream<Never, any Error>.Continuation) { self.outcome = outcome }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case TLSUserEvent.handshakeCompleted = event { outcome.finish() }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        outcome.finish(throwing: BridgeError("TLS failed: \(Dialer.reason(of: error))"))
    }
}
