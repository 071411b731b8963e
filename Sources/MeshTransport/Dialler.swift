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
    private let names = NameCache()
    private let group: any EventLoopGroup
    private let timeout: Duration

    init(group: any EventLoopGroup, timeout: TimeAmount) {
        self.group = group
        self.timeout = .nanoseconds(timeout.nanoseconds)
    }

    @discardableResult
    func connect(
        to address: Address, known: SocketAddress?, initializer: @escaping Initializer
    ) async throws -> any Channel {
        let loop = group.next()
        let (limit, segmentSize) = history.withLock {
            ($0.timeout(for: address, base: timeout), $0.segmentSize(for: address))
        }
        let resolved = known == nil ? try await names.resolve(address, on: loop) : nil
        var bootstrap = ClientBootstrap(group: loop)
            .connectTimeout(.nanoseconds(limit.nanoseconds))
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelInitializer(initializer)
        if let segmentSize {
            bootstrap = bootstrap.channelOption(
                .tcpOption(NIOBSDSocket.Option(rawValue: TCP_MAXSEG)), value: .init(segmentSize))
        }
        let attempt =
            known.map { bootstrap.connect(to: $0) }
            ?? bootstrap.resolver(resolved).connect(host: address.bareHost, port: Int(address.port))
        let start = ContinuousClock.now
        do {
            let channel = try await attempt.get()
            history.withLock { $0.connected(address, after: ContinuousClock.now - start) }
            return channel
        } catch ChannelError.connectTimeout {
            history.withLock { $0.timedOut(address) }
            throw DialError("no response within \(limit.components.seconds) s")
        } catch {
            let cause = (error as? NIOConnectionError)?.connectionErrors.first?.error ?? error
            throw DialError(
                (cause as? IOError).map { String(cString: strerror($0.errnoCode)) } ?? "\(cause)")
        }
    }

    func tunnel(
        to address: Address, through proxy: LinkProxy, initializer: @escaping Initializer
    ) async throws {
        let handshake = ProxyHandshake(to: address, credentials: proxy.credentials)
        do {
            let channel = try await connect(to: proxy.address, known: nil) {
                $0.eventLoop.makeSucceededVoidFuture()
            }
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
        } catch {
            throw DialError("proxy \(proxy.address): \(error)")
        }
    }
}
