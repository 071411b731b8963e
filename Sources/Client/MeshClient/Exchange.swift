// SPDX-License-Identifier: Apache-2.0

internal import MeshTLS
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix

/// An HTTP request and the stream that receives its response.
struct Exchange: Sendable {
    let head: HTTPRequestHead
    let body: ByteBuffer
    let parts: AsyncThrowingStream<HTTPConnection.Part, any Error>.Continuation
    let throttle: ReadThrottle
    /// How long the server may be silent; nil for no limit.
    let timeout: TimeAmount?
    let isReused: Bool
    /// Returns the connection to the pool if it can be reused.
    let release: (@Sendable (any Channel) -> Void)?
    let upload: FileUpload?
    let grace: Grace?

    /// Closes the connection if the reader cancels the response.
    func associate(with channel: any Channel) {
        parts.onTermination = { reason in
            if case .cancelled = reason { channel.close(promise: nil) }
        }
    }
}

/// A pooled connection closed before any response arrived. The server may have closed it before it
/// saw the request.
struct StaleConnection: Error {}

/// Runs exchanges on one connection, one at a time.
final class ExchangeHandler: ChannelDuplexHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias OutboundIn = Exchange
    typealias OutboundOut = HTTPClientRequestPart

    /// Starts as soon as the connection is active, so that it receives any immediate failure.
    private var first: Exchange?
    private var exchange: Exchange?
    private var hasHead = false
    private var staysOpen = false
    private var lastProgress = NIODeadline.now()
    /// How much of the request was still on its way at the last check.
    private var backlog = 0
    private var timer: Scheduled<Void>?
    /// Hears of an error before the first response, and returns whether it takes the exchange over.
    private var rescue: ((any Error) -> Bool)?

    init(first: Exchange, rescue: @escaping (any Error) -> Bool) {
        self.first = first
        self.rescue = rescue
    }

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
        (self.exchange, hasHead, lastProgress, backlog) = (exchange, false, .now(), 0)
        exchange.throttle.begin(context.channel)
        context.write(wrapOutboundOut(.head(exchange.head)), promise: nil)
        if let upload = exchange.upload {
            send(upload, from: 0, context: context)
            promise?.succeed(())
        } else {
            context.write(wrapOutboundOut(.body(.byteBuffer(exchange.body))), promise: nil)
            context.write(wrapOutboundOut(.end(nil)), promise: promise)
        }
        if let timeout = exchange.timeout { watch(context, after: Duration(timeout) / 4) }
    }

    /// Reads each piece once the kernel has the one before. A failed write closes the channel.
    private func send(_ upload: FileUpload, from offset: Int, context: ChannelHandlerContext) {
        guard offset < upload.size else {
            return context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
        }
        let piece: EventLoopFuture<[UInt8]> = NIOThreadPool.singleton.runIfActive(
            eventLoop: context.eventLoop
        ) { try upload.piece(at: offset) }
        piece.assumeIsolated().whenComplete { result in
            guard self.exchange != nil, !self.hasHead else { return }
            switch result {
            case .failure(let error):
                self.end(context, error as? ClientError ?? .unexpected("\(error)"))
            case .success(let bytes):
                let part: NIOAny = self.wrapOutboundOut(
                    .body(.byteBuffer(ByteBuffer(bytes: bytes))))
                context.writeAndFlush(part).assumeIsolated().whenSuccess { _ in
                    self.lastProgress = .now()
                    self.send(upload, from: offset + bytes.count, context: context)
                }
            }
        }
    }

    private func watch(_ context: ChannelHandlerContext, after delay: Duration) {
        timer?.cancel()
        timer = context.eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(delay)) {
            self.checkSilence(context)
        }
    }

    private func checkSilence(_ context: ChannelHandlerContext) {
        guard let exchange, let timeout = exchange.timeout else { return }
        let now: NIODeadline = .now()
        let unsent: Int = context.channel.sendBacklog
        // While the caller reads slowly, the silence is not the server's.
        if unsent < backlog || !exchange.throttle.isOpen { lastProgress = now }
        backlog = unsent
        let liveness: Liveness? = exchange.grace?.liveness
        let limit: Duration? = hasHead ? exchange.grace?.bodyLimit : exchange.grace?.headLimit
        let rule = SilenceRule(timeout: Duration(timeout), limit: limit ?? .zero)
        let (verdict, next) = rule.verdict(
            requestSilence: Duration(now - lastProgress),
            serverSilence: Duration(now - (liveness?.lastHeard ?? lastProgress)))
        if verdict == .giveUp {
            return end(context, .unreachable("timed out waiting for the server"), timedOut: true)
        }
        if verdict == .probe { liveness?.probe(timeout: timeout) }
        watch(context, after: next)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard let exchange else { return context.close(promise: nil) }
        lastProgress = .now()
        exchange.grace?.liveness.hear()
        switch unwrapInboundIn(data) {
        case .head(let head):
            (hasHead, staysOpen, rescue) = (true, head.isKeepAlive, nil)
            let fields = head.headers.map { (name: $0.name, value: $0.value) }
            exchange.parts.yield(.head(APIResponse(status: Int(head.status.code), headers: fields)))
        case .body(let buffer):
            exchange.parts.yield(.bytes(Array(buffer.readableBytesView)))
            exchange.throttle.didReceive(buffer.readableBytes)
        case .end:
            self.exchange = nil
            timer?.cancel()
            if staysOpen, exchange.throttle.isOpen, let release = exchange.release {
                release(context.channel)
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
        if exchange != nil, rescue?(error) == true {
            exchange = nil
            timer?.cancel()
        }
        // Between exchanges an error, such as a missing TLS close_notify, truncates nothing.
        if exchange == nil { return context.close(promise: nil) }
        end(context, ClientError.unreachable(TLSError.reason(of: error) ?? "\(error)"))
    }

    private func end(
        _ context: ChannelHandlerContext, _ error: ClientError, timedOut: Bool = false
    ) {
        guard let exchange else { return }
        self.exchange = nil
        timer?.cancel()
        let isStale = exchange.isReused && !hasHead && !timedOut
        exchange.parts.finish(throwing: isStale ? StaleConnection() : error)
        context.close(promise: nil)
    }
}
