// SPDX-License-Identifier: Apache-2.0

package import NIOCore
internal import NIOPosix
internal import Synchronization

/// Sends and receives the membership protocol's UDP datagrams, without interpreting them. It uses
/// the same port number as the TCP links.
package final class DatagramPort: Sendable {
    /// The socket truncates longer datagrams.
    private static let bytesMax = 1280

    private let sockets: [DatagramSocket]
    private let channels: [any Channel]
    private let lost = Atomic<Int>(0)
    package var unsent: Int { lost.load(ordering: .relaxed) }

    private init(_ sockets: [DatagramSocket], _ channels: [any Channel]) {
        self.sockets = sockets
        self.channels = channels
    }

    /// Opens a socket, and a second one for IPv6 if the host is the wildcard address.
    ///
    /// - Parameter onReceive: called on the event loop with each datagram and its source.
    package static func open(
        group: any EventLoopGroup, host: String, port: Int,
        onReceive: @escaping @Sendable ([UInt8], SocketAddress) -> Void
    ) async throws -> DatagramPort {
        var pairs = [try await bind(group, host, port: port, onReceive: onReceive)]
        if host == ListenHost.wildcard,
            let ipv6 = try? await bind(group, "::", port: port, onReceive: onReceive)
        {
            pairs.append(ipv6)
        }
        return DatagramPort(pairs.map(\.0), pairs.map(\.1))
    }

    private static func bind(
        _ group: any EventLoopGroup, _ host: String, port: Int,
        onReceive: @escaping @Sendable ([UInt8], SocketAddress) -> Void
    ) async throws -> (DatagramSocket, any Channel) {
        let socket = try DatagramSocket(boundTo: try ListenHost.address(host, port: port))
        let bootstrap = DatagramBootstrap(group: group)
            .channelOption(
                .recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: bytesMax)
            )
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let handler = DatagramHandler { envelope in
                        onReceive(Array(envelope.data.readableBytesView), envelope.remoteAddress)
                    }
                    try channel.pipeline.syncOperations.addHandler(handler)
                }
            }
        return (socket, try await socket.receive(by: bootstrap))
    }

    package func send(_ bytes: [UInt8], to address: SocketAddress) {
        let socket = sockets.first { $0.family == address.protocol }
        guard let socket, socket.send(bytes, to: address) == nil else {
            lost.add(1, ordering: .relaxed)
            return
        }
    }

    package func close() async {
        for socket in sockets { socket.close() }
        for channel in channels { try? await channel.close().get() }
    }
}

/// Helpers for binding to a configured host.
enum ListenHost {
    /// Stands for all addresses, including those of IPv6 if it is available.
    static let wildcard = "0.0.0.0"

    /// IP literals bypass the system's resolver, which would turn an IPv4 address into an IPv6 one
    /// on a host without IPv4.
    static func address(_ host: String, port: Int) throws -> SocketAddress {
        if let address = try? SocketAddress(ipAddress: host, port: port) { return address }
        return try SocketAddress.makeAddressResolvingHost(host, port: port)
    }
    /// Keeps an IPv6 socket from accepting IPv4, which has its own socket.
    static let onlyV6 = ChannelOptions.Types.SocketOption(
        level: .ipv6, name: NIOBSDSocket.Option(rawValue: CInt(IPV6_V6ONLY)))
}
