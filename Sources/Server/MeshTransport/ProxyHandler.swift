// SPDX-License-Identifier: Apache-2.0

internal import MeshLink
internal import NIOCore

/// Opens a CONNECT tunnel on a connected channel, then activates the handlers behind it.
final class ProxyHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private var handshake: ProxyHandshake
    private let opened: EventLoopPromise<Void>
    private var deadline: Scheduled<Void>?
    private var isOpen = false

    init(_ handshake: ProxyHandshake, opened: EventLoopPromise<Void>) {
        self.handshake = handshake
        self.opened = opened
    }

    func handlerAdded(context: ChannelHandlerContext) {
        deadline = context.eventLoop.scheduleTask(in: .seconds(30)) {
            [opened, channel = context.channel] in
            opened.fail(DialError("it did not open the tunnel within 30 s"))
            channel.close(promise: nil)
        }
        context.writeAndFlush(wrapOutboundOut(ByteBuffer(bytes: handshake.request)), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isOpen else { return context.fireChannelRead(data) }
        do throws(DialError) {
            let bytes = Array(unwrapInboundIn(data).readableBytesView)
            guard let rest = try handshake.receive(bytes) else { return }
            isOpen = true
            deadline?.cancel()
            opened.succeed()
            context.fireChannelActive()
            if !rest.isEmpty { context.fireChannelRead(wrapInboundOut(ByteBuffer(bytes: rest))) }
        } catch {
            opened.fail(error)
            context.close(promise: nil)
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        deadline?.cancel()
        if !isOpen { opened.fail(DialError("it closed the connection")) }
        context.fireChannelInactive()
    }
}
