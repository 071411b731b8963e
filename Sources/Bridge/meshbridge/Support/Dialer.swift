// SPDX-License-Identifier: Apache-2.0

import Glibc
import MeshBridgeCore
import MeshTLS
import NIOCore
import NIOPosix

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
}
