// SPDX-License-Identifier: Apache-2.0

internal import CNIOLinux
internal import Glibc
internal import NIOCore
internal import NIOPosix

/// Stands in for the network under a link whose bytes travel inside another link.
///
/// It is one end of a socket pair. The other end has an ordinary `LinkHandler`, with its handshake,
/// timeouts and limits.
package struct LinkPipe: Sendable {
    /// Takes the bytes that the link writes, and then nil when it has closed.
    package typealias Reader = @Sendable ([UInt8]?) -> Void

    private static let bytesWaitingMax: Int = 4 << 20

    private let channel: EventLoopFuture<any Channel>

    init(on loop: any EventLoop, link: @escaping Dialler.Initializer, reader: @escaping Reader)
        throws
    {
        var ends: [CInt] = [-1, -1]
        let kind = CInt(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)
        guard socketpair(AF_UNIX, kind, 0, &ends) == 0 else {
            throw IOError(errnoCode: errno, reason: "socketpair")
        }
        // If this fails, its socket closes, and the other end reports that.
        _ = ClientBootstrap(group: loop).channelInitializer(link).withConnectedSocket(ends[0])
        channel = ClientBootstrap(group: loop)
            .channelOption(.writeBufferWaterMark, value: .init(low: 1, high: Self.bytesWaitingMax))
            .channelInitializer { $0.pipeline.addHandler(Handler(reader)) }
            .withConnectedSocket(ends[1])
        channel.flatMap { $0.closeFuture }.whenComplete { _ in reader(nil) }
    }

    package func write(_ bytes: [UInt8]) {
        channel.whenSuccess { channel in
            guard channel.isWritable else { return channel.close(promise: nil) }
            channel.writeAndFlush(ByteBuffer(bytes: bytes), promise: nil)
        }
    }

    /// The link first reads what was written before.
    package func close() {
        channel.whenSuccess { channel in
            channel.writeAndFlush(ByteBuffer()).whenComplete { _ in channel.close(promise: nil) }
        }
    }

    private final class Handler: ChannelInboundHandler, Sendable {
        typealias InboundIn = ByteBuffer

        private let reader: Reader

        init(_ reader: @escaping Reader) { self.reader = reader }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            reader(Array(unwrapInboundIn(data).readableBytesView))
        }
    }
}
