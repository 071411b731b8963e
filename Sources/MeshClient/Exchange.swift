// SPDX-License-Identifier: Apache-2.0

internal import MeshTLS
internal import NIOCore
internal import NIOHTTP1

/// A request, and what takes its answer.
struct Exchange: Sendable {
    let head: HTTPRequestHead
    let body: ByteBuffer
    let parts: AsyncThrowingStream<HTTPConnection.Part, any Error>.Continuation
    let flow: Flow
    /// How long the server may be silent; nil for any time.
    let patience: TimeAmount?
    /// Whether the connection has carried others before.
    let isOnKept: Bool
    /// Takes the connection where it can carry another.
    let keep: (@Sendable (any Channel) -> Void)?

    /// Closes the connection once nobody wants the answer any more.
    func end(with channel: any Channel) {
        parts.onTermination = { reason in
            if case .cancelled = reason { channel.close(promise: nil) }
        }
    }
}

/// A connection that another call had left ended before it brought an answer: the server may have
/// closed it before it saw the request.
struct StaleConnection: Error {}

/// Carries one exchange after the other over a connection.
final class ExchangeHandler: ChannelDuplexHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias OutboundIn = Exchange
    typealias OutboundOut = HTTPClientRequestPart

    /// What a new connection is for: whatever ends it at once is told there.
    private var first: Exchange?
    private var exchange: Exchange?
    private var hasHead = false
    private var staysOpen = false
    private var lastRead = NIODeadline.now()
    private var timer: Scheduled<Void>?

    init(first: Exchange) { self.first = first }

    func channelActive(context: ChannelHandlerContext) {
        if let first {
            begin(first, context, promise: nil)
            context.flush()
        }
        first = nil
        context.fireChannelActive()
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        begin(unwrapOutboundIn(data), context, promise: promise)
    }

    private func begin(
        _ exchange: Exchange, _ context: ChannelHandlerContext, promise: EventLoopPromise<Void>?
    ) {
        (self.exchange, hasHead, lastRead) = (exchange, false, .now())
        exchange.flow.begin(context.channel)
        context.write(wrapOutboundOut(.head(exchange.head)), promise: nil)
        context.write(wrapOutboundOut(.body(.byteBuffer(exchange.body))), promise: nil)
        context.write(wrapOutboundOut(.end(nil)), promise: promise)
        if let patience = exchange.patience { watch(context, patience, after: patience) }
    }

    private func watch(
        _ context: ChannelHandlerContext, _ patience: TimeAmount, after time: TimeAmount
    ) {
        timer?.cancel()
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        timer = context.eventLoop.scheduleTask(in: time) {
            let (handler, context) = bound.value
            guard let exchange = handler.exchange else { return }
            let rest = handler.lastRead + patience - .now()
            // Where the reader is slow it is not the server that is silent.
            if !exchange.flow.isOpen { return handler.watch(context, patience, after: patience) }
            if rest > .nanoseconds(0) { return handler.watch(context, patience, after: rest) }
            handler.end(
                context, ClientError.unreachable("timed out waiting for the server"), isSilent: true
            )
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard let exchange else { return context.close(promise: nil) }
        lastRead = .now()
        switch unwrapInboundIn(data) {
        case .head(let head):
            (hasHead, staysOpen) = (true, head.isKeepAlive)
            let fields = head.headers.map { (name: $0.name, value: $0.value) }
            exchange.parts.yield(.head(status: Int(head.status.code), headers: fields))
        case .body(let buffer):
            exchange.parts.yield(.bytes(Array(buffer.readableBytesView)))
            exchange.flow.came(buffer.readableBytes)
        case .end:
            self.exchange = nil
            timer?.cancel()
            if staysOpen, exchange.flow.isOpen, let keep = exchange.keep {
                keep(context.channel)
            } else {
                context.close(promise: nil)
            }
            exchange.parts.finish()
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        end(
            context,
            ClientError.unreachable("the connection closed before the response was complete"))
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // Who closes without a farewell of TLS has not cut anything short that has a length.
        if exchange == nil { return context.close(promise: nil) }
        end(context, ClientError.unreachable(TLSError.reason(of: error) ?? "\(error)"))
    }

    private func end(
        _ context: ChannelHandlerContext, _ error: ClientError, isSilent: Bool = false
    ) {
        guard let exchange else { return }
        self.exchange = nil
        timer?.cancel()
        let mayBeUnseen = exchange.isOnKept && !hasHead && !isSilent
        exchange.parts.finish(throwing: mayBeUnseen ? StaleConnection() : error)
        context.close(promise: nil)
    }
}
