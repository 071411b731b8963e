// SPDX-License-Identifier: Apache-2.0

internal import CNIOLinux
internal import Glibc
package import NIOCore
internal import NIOPosix
internal import Synchronization

/// A UDP socket on which a send error loses only that datagram.
///
/// NIO closes a datagram channel after most write errors, so an unplugged cable (`ENETUNREACH`) or
/// a firewall rule (`EPERM`) would stop all sending until a restart. NIO is therefore used only for
/// receiving.
final class DatagramSocket: Sendable {
    /// The requested size of the send buffer. The kernel may cap it.
    private static let bufferBytes: CInt = 1 << 20

    private let descriptor: Mutex<CInt?>
    let family: NIOBSDSocket.ProtocolFamily

    /// Opens and binds a socket. An IPv6 socket does not accept IPv4.
    ///
    /// - Parameter isShared: whether other programs may bind to the same address.
    init(boundTo address: SocketAddress, isShared: Bool = false) throws {
        family = address.protocol
        let kind = SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue
        let opened = socket(CInt(family.rawValue), CInt(kind), 0)
        guard opened >= 0 else { throw IOError(errnoCode: errno, reason: "socket") }
        descriptor = Mutex(opened)
        // Datagrams that await ARP resolution of a dead neighbour take up buffer space.
        set(SOL_SOCKET, SO_SNDBUF, value: Self.bufferBytes)
        // With SO_REUSEPORT, some kernels would give this socket the multicast of another.
        if isShared { set(SOL_SOCKET, SO_REUSEADDR, value: CInt(1)) }
        let isReady = family == .inet || set(CInt(IPPROTO_IPV6), IPV6_V6ONLY, value: CInt(1))
        guard isReady, address.withSockaddr({ bind(opened, $0, $1) }) == 0 else {
            let error = IOError(errnoCode: errno, reason: "bind \(address)")
            close()
            throw error
        }
    }

    deinit { close() }

    @discardableResult
    func set<Value>(_ level: CInt, _ name: CInt, value: Value) -> Bool {
        descriptor.withLock { descriptor in
            guard let descriptor else { return false }
            return withUnsafeBytes(of: value) {
                setsockopt(descriptor, level, name, $0.baseAddress, socklen_t($0.count)) == 0
            }
        }
    }

    /// Returns nil if the datagram was sent, and otherwise the `errno` value.
    func send(_ bytes: [UInt8], to address: SocketAddress) -> CInt? {
        descriptor.withLock { descriptor in
            guard let descriptor else { return EBADF }
            let sent = address.withSockaddr { sockaddr, length in
                sendto(descriptor, bytes, bytes.count, 0, sockaddr, length)
            }
            return sent == bytes.count ? nil : errno
        }
    }

    /// Opens a receiving channel on a duplicate of the descriptor. Close it separately.
    func receive(by bootstrap: DatagramBootstrap) async throws -> any Channel {
        let copy = descriptor.withLock { $0.map { fcntl($0, F_DUPFD_CLOEXEC, 0) } } ?? -1
        guard copy >= 0 else { throw IOError(errnoCode: errno, reason: "dup") }
        return try await bootstrap.withBoundSocket(copy).get()
    }

    func close() {
        descriptor.withLock { if let open = $0.take() { _ = Glibc.close(open) } }
    }
}

extension SocketAddress {
    /// Calls `body` with the address as a `sockaddr`. Returns -1 for a Unix socket.
    fileprivate func withSockaddr<Result: SignedInteger>(
        _ body: (UnsafePointer<sockaddr>, socklen_t) -> Result
    ) -> Result {
        func call<Address>(_ address: Address) -> Result {
            withUnsafePointer(to: address) {
                $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                    body($0, socklen_t(MemoryLayout<Address>.size))
                }
            }
        }
        switch self {
        case .v4(let v4): return call(v4.address)
        case .v6(let v6): return call(v6.address)
        case .unixDomainSocket:
            errno = EAFNOSUPPORT
            return -1
        }
    }

    /// The address bytes in network order; nil for a Unix socket.
    package var networkBytes: [UInt8]? {
        switch self {
        case .v4(let v4): withUnsafeBytes(of: v4.address.sin_addr) { Array($0) }
        case .v6(let v6): withUnsafeBytes(of: v6.address.sin6_addr) { Array($0) }
        case .unixDomainSocket: nil
        }
    }
}

/// Passes datagrams to a callback. Socket errors are ignored, so that receiving never stops.
final class DatagramHandler: ChannelInboundHandler {
    typealias InboundIn = AddressedEnvelope<ByteBuffer>

    private static let window = TimeAmount.milliseconds(100)
    private let limit: Int
    private let onPause: () -> Void
    private let onReceive: (AddressedEnvelope<ByteBuffer>) -> Void
    private var windowEnds = NIODeadline.uptimeNanoseconds(0)
    private var count = 0

    /// - Parameters:
    ///   - limit: the number of datagrams per 100 ms at which reading pauses for 100 ms. The kernel
    ///     drops what overflows its buffer, so a flood costs little.
    ///   - onPause: called at each such pause.
    init(
        atMost limit: Int = .max, onPause: @escaping () -> Void = {},
        onReceive: @escaping (AddressedEnvelope<ByteBuffer>) -> Void
    ) {
        self.limit = limit
        self.onPause = onPause
        self.onReceive = onReceive
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let now = context.eventLoop.now
        if now >= windowEnds {
            windowEnds = now + Self.window
            count = 0
        }
        count += 1
        if count == limit { pauseReading(context) }
        onReceive(unwrapInboundIn(data))
    }

    private func pauseReading(_ context: ChannelHandlerContext) {
        onPause()
        let channel = context.channel
        channel.setOption(.autoRead, value: false).whenComplete { _ in }
        context.eventLoop.scheduleTask(in: Self.window) {
            channel.setOption(.autoRead, value: true).whenComplete { _ in }
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {}
}
