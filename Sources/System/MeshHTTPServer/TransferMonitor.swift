// SPDX-License-Identifier: Apache-2.0

internal import CNIOLinux
internal import Glibc
internal import NIOCore

/// A connection that the server gave up because its client made too little progress.
package struct ClientTimeout: Sendable {
    package enum Transfer: String, Sendable {
        case request, response
    }

    package let transfer: Transfer
    package let violation: ProgressRule.Violation
    /// The client's IP address; nil on a Unix socket.
    package let client: String?
}

/// Applies `ProgressRule` to both directions of a connection, and closes the connection without
/// losing the end of a response.
///
/// This handler sits next to the socket, so it counts the same way with and without
/// TLS. A byte counts as delivered once the client has acknowledged it: completed writes say
/// little, because the kernel buffers megabytes. The timer runs only while a transfer is under way.
final class TransferMonitor: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = IOData
    typealias OutboundOut = IOData

    /// What the server is waiting to receive.
    enum Input {
        case nothing, body, discardedBody
    }

    /// The event that tells later handlers that the expected input ran out of time.
    struct InputTimedOut: Sendable {}

    private enum State {
        case open
        /// No further response follows, but the kernel does not have all of the last one yet.
        case flushing
        /// The output is shut down.
        case lingering
    }

    /// Discarded bytes beyond this many do not count as progress, so an endless body times out.
    private static let discardedBytesMax = 64 << 20
    /// How long the kernel keeps trying to deliver the data of a closed socket without progress.
    private static let orphanTimeoutMilliseconds: SocketOptionValue = 60_000

    private let limitsResponses: Bool
    private let onTimeout: @Sendable (ClientTimeout) -> Void
    private var context: ChannelHandlerContext?
    private var state = State.open
    private var timer: Scheduled<Void>?

    private var written = 0
    private var sending: ProgressRule?

    private var received = 0
    private var receiving: ProgressRule?
    private var input = Input.nothing
    private var isInputPaused = false
    private var creditedUpTo = Int.max

    /// - Parameter limitsResponses: false lets the client pause a response for any time.
    init(limitsResponses: Bool, onTimeout: @escaping @Sendable (ClientTimeout) -> Void) {
        self.limitsResponses = limitsResponses
        self.onTimeout = onTimeout
    }

    /// Whether the client may still lack bytes that were written.
    var isDelivering: Bool { sending != nil }

    /// Starts, continues or ends the wait for input.
    ///
    /// - Parameter isPaused: the server is not reading, so the client's timeout is suspended.
    func expect(_ input: Input, isPaused: Bool = false) {
        isInputPaused = isPaused
        guard input != self.input else { return }
        self.input = input
        switch input {
        case .nothing: receiving = nil
        case .body: receiving = ProgressRule(.requestBody, transferred: received)
        case .discardedBody: receiving = ProgressRule(.discardedBody, transferred: received)
        }
        creditedUpTo = input == .discardedBody ? received + Self.discardedBytesMax : .max
        schedule()
    }

    /// Closes in stages (RFC 9112, §9.6). Input that reaches a closed socket causes a reset, which
    /// would destroy the part of the response that is still on its way.
    ///
    /// - Parameter input: what the client may still send before it reads the response.
    func closeAfterDelivery(expecting input: Input) {
        guard let context, state == .open else { return }
        state = .flushing
        expect(input)
        // An empty write completes after all earlier ones.
        context.writeAndFlush(wrapOutboundOut(.byteBuffer(ByteBuffer()))).assumeIsolated()
            .whenComplete { _ in
                self.state = .lingering
                self.context?.channel.close(mode: .output, promise: nil)
                self.schedule()
            }
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        timer?.cancel()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        received += unwrapInboundIn(data).readableBytes
        context.fireChannelRead(data)
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        if sending == nil {
            sending = ProgressRule(.response, transferred: written)
            schedule()
        }
        written += unwrapOutboundIn(data).readableBytes
        context.write(data, promise: promise)
    }

    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        if mode == .all, isDelivering, limitsResponses {
            let option = ChannelOptions.Types.SocketOption(
                level: .tcp, name: .init(rawValue: TCP_USER_TIMEOUT))
            _ = context.channel.setOption(option, value: Self.orphanTimeoutMilliseconds)
        }
        context.close(mode: mode, promise: promise)
    }

    private func schedule() {
        guard timer == nil, sending != nil || receiving != nil || state == .lingering else {
            return
        }
        timer = context?.eventLoop.assumeIsolated().scheduleTask(in: .seconds(1)) { self.sample() }
    }

    private func sample() {
        timer = nil
        guard let context, context.channel.isActive else { return }
        if let violation = sampleOutput(context.channel), limitsResponses {
            report(.response, violation, on: context.channel)
            return reset(context)
        }
        let credited: Int = min(received, creditedUpTo)
        if !isInputPaused, let violation = receiving?.sample(transferred: credited) {
            expect(.nothing)
            if state == .open {
                report(.request, violation, on: context.channel)
                context.fireUserInboundEventTriggered(InputTimedOut())
            }
        }
        if state == .lingering, sending == nil, receiving == nil {
            return context.channel.close(promise: nil)
        }
        schedule()
    }

    private func sampleOutput(_ channel: any Channel) -> ProgressRule.Violation? {
        guard sending != nil else { return nil }
        let undelivered = channel.undeliveredBytes
        if undelivered == 0 { sending = nil }
        return sending?.sample(transferred: written - undelivered, of: written)
    }

    private func report(
        _ transfer: ClientTimeout.Transfer, _ violation: ProgressRule.Violation,
        on channel: any Channel
    ) {
        let client = channel.remoteAddress?.ipAddress
        onTimeout(ClientTimeout(transfer: transfer, violation: violation, client: client))
    }

    /// A reset frees the kernel's buffer at once, and no client mistakes it for the end of a body.
    private func reset(_ context: ChannelHandlerContext) {
        let socket = context.channel as? any SocketOptionProvider
        _ = socket?.setSoLinger(linger(l_onoff: 1, l_linger: 0))
        context.close(promise: nil)
    }
}

extension Channel {
    /// The bytes queued in this process or in the kernel that the peer has not acknowledged. A
    /// queue that cannot be queried, as on a closed socket, counts as empty.
    fileprivate var undeliveredBytes: Int {
        let inProcess = try? syncOptions?.getOption(.bufferedWritableBytes)
        let inKernel = try? pipeline.syncOperations.withUnsafeTransportIfAvailable(
            of: NIOBSDSocket.Handle.self
        ) { socket -> Int in
            var count: CInt = 0
            return ioctl(socket, UInt(TIOCOUTQ), &count) == 0 ? Int(count) : 0
        }
        return (inProcess ?? 0) + (inKernel ?? 0)
    }
}
