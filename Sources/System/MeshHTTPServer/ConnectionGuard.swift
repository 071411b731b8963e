// SPDX-License-Identifier: Apache-2.0

internal import CNIOLinux
internal import Glibc
internal import NIOCore

/// Closes connections that exceed the limits of `ConnectionLimiter` or send no request.
///
/// This keeps file descriptors available for peer links and database files.
final class ConnectionGuard: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer

    /// A new connection must send a request head within this time.
    private static let firstHeadSeconds: Int64 = 10

    private let connections: ConnectionLimiter
    private let serverName: String
    private var isAdmitted = false
    private var timer: Scheduled<Void>?

    init(connections: ConnectionLimiter, serverName: String) {
        self.connections = connections
        self.serverName = serverName
    }

    static let loopback = "loopback"

    /// The key under which a client's connections are counted. One host can use many addresses, so
    /// all of loopback shares a key, and so does each IPv6 /64 network.
    static func host(_ address: SocketAddress?) -> String {
        guard let text = address?.ipAddress, !ConnectionLimiter.isLoopback(text) else {
            return loopback
        }
        guard case .v6(let v6) = address else { return text }
        let bytes = withUnsafeBytes(of: v6.address.sin6_addr) { Array($0) }
        let isMapped = bytes.prefix(12) == [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff]
        return (isMapped ? bytes.suffix(4) : bytes.prefix(8)).map { "\($0)" }.joined(separator: ".")
    }

    func channelActive(context: ChannelHandlerContext) {
        guard let remote = context.channel.remoteAddress else { return context.close(promise: nil) }
        let (loop, channel) = (context.eventLoop, context.channel)
        let bound = NIOLoopBound(context, eventLoop: loop)
        isAdmitted = connections.add(
            ObjectIdentifier(channel), of: Self.host(remote),
            isLocal: ConnectionLimiter.isLoopback(remote.ipAddress ?? "")
        ) {
            // Close at once, without waiting for pending output.
            loop.execute { bound.value.close(promise: nil) }
        }
        // The timer also covers a refusal, which has to wait for the TLS handshake.
        timer = loop.scheduleTask(in: .seconds(Self.firstHeadSeconds)) {
            channel.close(promise: nil)
        }
        guard isAdmitted else { return refuse(context) }
        context.fireChannelActive()
    }

    func channelInactive(context: ChannelHandlerContext) {
        timer?.cancel()
        if isAdmitted { connections.remove(ObjectIdentifier(context.channel)) }
        isAdmitted = false
        context.fireChannelInactive()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isAdmitted { context.fireChannelRead(data) }
    }

    /// Ends the wait for the first request.
    func noteRequest() { timer.take()?.cancel() }

    private func refuse(_ context: ChannelHandlerContext) {
        let text = """
            HTTP/1.1 503 Service Unavailable\r\nServer: \(serverName)\r\nConnection: close\r
            Cache-Control: no-store\r
            Retry-After: \(HTTPServer.retryAfterSeconds)\r\nContent-Length: 0\r\n\r\n
            """
        let channel = context.channel
        let done = context.eventLoop.makePromise(of: Void.self)
        done.futureResult.whenComplete { _ in channel.close(promise: nil) }
        context.writeAndFlush(NIOAny(IOData.byteBuffer(ByteBuffer(string: text))), promise: done)
    }
}
