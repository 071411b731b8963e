// SPDX-License-Identifier: Apache-2.0

internal import Glibc
package import MeshCore
internal import MeshLink
internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// An HTTP proxy that tunnels outgoing links.
package struct LinkProxy: Sendable {
    let address: Address
    let credentials: String?

    /// - Parameter credentials: `user:password` in Base64.
    package init(address: Address, credentials: String?) {
        self.address = address
        self.credentials = credentials
    }

    /// Addresses in the network of an interface other than loopback are dialled directly.
    func applies(to target: SocketAddress?) -> Bool {
        (target.flatMap { BeaconPort.interface(of: $0) } ?? "lo") == "lo"
    }
}

/// Makes outgoing TCP connections, directly or through a proxy.
final class Dialler: Sendable {
    typealias Initializer = @Sendable (any Channel) -> EventLoopFuture<Void>

    let history = Mutex(DialHistory())
    private let group: any EventLoopGroup
    private let timeout: Duration

    init(group: any EventLoopGroup, timeout: TimeAmount) {
        self.group = group
        self.timeout = .nanoseconds(timeout.nanoseconds)
    }

    func connect(
        over route: Route, initializer: @escaping Initializer
    ) async throws(DialError) -> any Channel {
        let loop = group.next()
        let (limit, ordered) = history.withLock {
            ($0.timeout(for: route.key, base: timeout), $0.ordered(route.addresses, for: route.key))
        }
        let targets = ordered.compactMap {
            HostPort.address($0.bareHost, port: Int($0.port))
        }
        guard let first = targets.first else {
            throw DialError("this host has no network interface for \(route.key)")
        }
        var bootstrap = ClientBootstrap(group: loop)
            .connectTimeout(.nanoseconds(limit.nanoseconds))
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelInitializer(initializer)
        let isOnLAN: Bool = targets.allSatisfy(Self.isOnLAN)
        if let size = history.withLock({ $0.segmentSize(for: route.key, isOnLAN: isOnLAN) }) {
            bootstrap = bootstrap.channelOption(
                .tcpOption(NIOBSDSocket.Option(rawValue: TCP_MAXSEG)), value: size
            )
        }
        let attempt =
            targets.count == 1
            ? bootstrap.connect(to: first)
            : bootstrap.resolver(ResolvedName(addresses: targets, loop: loop))
                .connect(host: route.key.bareHost, port: Int(route.key.port))
        let start = ContinuousClock.now
        do {
            let channel = try await attempt.get()
            let target: Address? = channel.remoteAddress.flatMap {
                HostPort.dialable($0, port: route.key.port)
            }
            history.withLock {
                $0.connected(route.key, at: target ?? route.key, after: ContinuousClock.now - start)
            }
            return channel
        } catch ChannelError.connectTimeout {
            history.withLock { $0.timedOut(route.key) }
            throw DialError("no response within \(limit.components.seconds) s")
        } catch {
            let cause = (error as? NIOConnectionError)?.connectionErrors.first?.error ?? error
            throw DialError(
                (cause as? IOError).map { String(cString: strerror($0.errnoCode)) } ?? "\(cause)")
        }
    }

    private static func isOnLAN(_ target: SocketAddress) -> Bool {
        guard let interface = BeaconPort.interface(of: target) else { return false }
        return interface == "lo" || BeaconPort.isLAN(interface, among: nil)
    }

    /// - Parameter route: leads to the proxy.
    func tunnel(
        to address: Address, through proxy: LinkProxy, over route: Route,
        initializer: @escaping Initializer
    ) async throws(DialError) -> any Channel {
        let handshake = ProxyHandshake(to: address, credentials: proxy.credentials)
        let channel = try await connect(over: route) { $0.eventLoop.makeSucceededVoidFuture() }
        do {
            let prepared = channel.eventLoop.flatSubmit { initializer(channel) }
            try await prepared.flatMapThrowing { () -> EventLoopFuture<Void> in
                guard channel.isActive else {
                    throw DialError("the remote end closed the connection")
                }
                let opened = channel.eventLoop.makePromise(of: Void.self)
                try channel.pipeline.syncOperations.addHandler(
                    ProxyHandler(handshake, opened: opened), position: .first)
                return opened.futureResult
            }.flatMap { $0 }.get()
            return channel
        } catch {
            throw DialError("\(error)")
        }
    }
}

/// Hands resolved addresses to NIO, which tries them in parallel (RFC 8305). NIO starts with the
/// AAAA result, so that query returns the family of the preferred (first) address, even IPv4.
private struct ResolvedName: Resolver, Sendable {
    let addresses: [SocketAddress]
    let loop: any EventLoop

    func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        loop.makeSucceededFuture(addresses.filter { $0.protocol != addresses.first?.protocol })
    }

    func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        loop.makeSucceededFuture(addresses.filter { $0.protocol == addresses.first?.protocol })
    }

    func cancelQueries() {}
}
