// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
package import MeshLink
internal import MeshTrust
package import NIOCore
internal import NIOPosix
internal import Synchronization

/// Accepts and dials the TCP connections between servers.
///
/// Each connection gets a `LinkHandler`, which runs the handshake and passes decrypted messages to
/// the callbacks without interpreting them. The number of unauthenticated incoming connections is
/// bounded, and so is the memory queued for peers.
package final class LinkPort: Sendable {
    package struct Limits: Sendable {
        /// The maximum number of incoming connections that are not yet authenticated.
        package var halfOpen = 64
        /// How many of them may receive a root document without counting towards `halfOpen`.
        /// Otherwise a few slow sites would keep all others out after a key rotation.
        package var rootTransfers = 512
        /// The shortest connect timeout; see `DialHistory`.
        package var dial = TimeAmount.seconds(2)
        package var connection = LinkConnection.Limits()

        package init() {}
    }

    private struct State {
        var nextNumber: UInt64 = 1
        var slots: HandshakeSlots
        /// The incoming connections whose handshake is under way.
        var halfOpen: [UInt64: any Channel] = [:]
        var refused: UInt64 = 0
        var epochs = EpochSelector()
        var mayDial = true
    }

    /// One attempt to establish an outgoing link.
    private struct Attempt: Sendable {
        let address: Address
        let route: Route
        let isProxied: Bool
        let avoided: Set<NodeID>
        /// Handshake results by channel, because a route's addresses are tried in parallel.
        let results = AsyncStream.makeStream(of: (ObjectIdentifier, DialError?).self)

        /// The key under which `EpochSelector` tracks which version of the mesh secret to try.
        var peerKey: Address { isProxied ? address : route.key }
    }

    private let group: any EventLoopGroup
    private let identity: LinkIdentity
    private let callbacks: LinkCallbacks
    private let limits: Limits
    private let state: Mutex<State>
    private let shared = SharedBuffers()
    private let compresses: Bool
    private let proxy: LinkProxy?
    private let dialler: Dialler
    private let routes: RouteFinder
    /// All links of a thread share one compression context.
    private static let codecs = ThreadSpecificVariable<NIOLoopBoundBox<Zstd>>()

    /// - Parameter compresses: whether messages between sites are compressed.
    package init(
        group: any EventLoopGroup, identity: LinkIdentity, callbacks: LinkCallbacks,
        compresses: Bool = false, proxy: LinkProxy? = nil,
        addresses: AddressStorage = AddressStorage(),
        limits: Limits = Limits()
    ) {
        let slots = HandshakeSlots(
            capacity: limits.halfOpen, rootTransfersMax: limits.rootTransfers)
        state = Mutex(State(slots: slots))
        self.compresses = compresses
        self.proxy = proxy
        dialler = Dialler(group: group, timeout: limits.dial)
        routes = RouteFinder(storage: addresses, isCentral: identity.certificate.ticket.isCentral)
        self.group = group
        self.identity = identity
        self.callbacks = callbacks
        self.limits = limits
    }

    /// How many connections were refused or evicted because of the `halfOpen` limit.
    package var refused: UInt64 { state.withLock { $0.refused } }

    /// Opens the listening socket, and a second one for IPv6 if the host is the wildcard address.
    ///
    /// - Returns: the channels. The local address of the first has the port that was bound.
    package func listen(host: String, port: Int) async throws -> [any Channel] {
        let first = try await bind(host, port)
        guard host == ListenHost.wildcard, let boundPort = first.localAddress?.port,
            let ipv6 = try? await bind("::", boundPort)
        else { return [first] }
        return [first, ipv6]
    }

    private func bind(_ host: String, _ port: Int) async throws -> any Channel {
        var bootstrap = ServerBootstrap(group: group)
            .serverChannelOption(.backlog, value: 128)
            .serverChannelInitializer { channel in
                // Without a pause, a process that is out of descriptors would spin on `accept`.
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(AcceptBackoffHandler())
                }
            }
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelOption(.socketOption(.so_keepalive), value: 1)
            .childChannelInitializer { channel in
                self.prepare(channel, for: nil)
            }
        if host.contains(":") {
            bootstrap = bootstrap.serverChannelOption(ListenHost.onlyV6, value: 1)
        }
        return try await bootstrap.bind(to: try ListenHost.address(host, port: port)).get()
    }

    /// Dials an address, and returns once the link is established. A failure is thrown, and is not
    /// reported to the callbacks.
    ///
    /// - Parameter known: the socket address, if the host is an IP literal.
    package func dial(_ address: Address, known: SocketAddress?, avoiding avoided: Set<NodeID> = [])
        async throws(DialError)
    {
        let proxy = proxy?.applies(to: known) == true ? proxy : nil
        do throws(DialError) {
            try await routes.reach(proxy?.address ?? address) { route throws(DialError) in
                try await self.establish(address, over: route, through: proxy, avoiding: avoided)
            }
        } catch {
            if case .handshake = error.stage { throw error }
            guard let proxy else { throw error }
            throw DialError("proxy \(proxy.address): \(error)", stage: error.stage)
        }
    }

    /// Runs a link on bytes that the caller transports.
    ///
    /// - Parameter established: replaces the port's callback of that name.
    package func openPipe(
        isInitiator: Bool, reader: @escaping LinkPipe.Reader,
        established: @escaping @Sendable (LinkConnection, LinkMachine.Peer) -> Void
    ) throws -> LinkPipe {
        let link: Dialler.Initializer = { [self] channel in
            var callbacks: LinkCallbacks = callbacks
            callbacks.established = established
            let handler = LinkHandler(
                machine: makeMachine(isInitiator: isInitiator, on: channel.eventLoop),
                number: takeNumber(), dialled: nil, callbacks: callbacks,
                limits: limits.connection, shared: shared)
            handler.isProxied = true
            return channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHandler(handler)
            }
        }
        return try LinkPipe(on: group.next(), link: link, reader: reader)
    }

    /// Keeps dials that are under way from connecting again. Call it before the group shuts down.
    package func stopDialling() { state.withLock { $0.mayDial = false } }

    /// - Returns: the address of the route that accepted the connection.
    private func establish(
        _ address: Address, over route: Route, through proxy: LinkProxy?,
        avoiding avoided: Set<NodeID>
    ) async throws(DialError) -> Address? {
        guard state.withLock({ $0.mayDial }) else { throw DialError("the server is stopping") }
        let attempt = Attempt(
            address: address, route: route, isProxied: proxy != nil, avoided: avoided)
        let initializer: Dialler.Initializer = { self.prepare($0, for: attempt) }
        let channel: any Channel
        if let proxy {
            channel = try await dialler.tunnel(
                to: address, through: proxy, over: route, initializer: initializer)
        } else {
            channel = try await dialler.connect(over: route, initializer: initializer)
        }
        for await (id, failure) in attempt.results.stream where id == ObjectIdentifier(channel) {
            state.withLock { $0.epochs.recordResult(attempt.peerKey, failure?.linkError) }
            if let failure { throw failure }
            return channel.remoteAddress.flatMap { HostPort.dialable($0, port: route.key.port) }
        }
        throw DialError("the dial was cancelled")
    }

    /// - Parameter attempt: nil for an incoming connection.
    private func prepare(_ channel: any Channel, for attempt: Attempt?) -> EventLoopFuture<Void> {
        let dialled = attempt?.address
        let number: UInt64 = takeNumber()
        guard dialled != nil || admit(channel, as: number) else { return channel.close() }
        let epochCount = identity.secrets.all.count
        let epochsBack =
            attempt.map { attempt in
                state.withLock { $0.epochs.epochsBack(attempt.peerKey, of: epochCount) }
            } ?? 0
        return channel.eventLoop.makeCompletedFuture {
            var machine: LinkMachine = makeMachine(
                isInitiator: dialled != nil, epochsBack: epochsBack, on: channel.eventLoop)
            machine.avoided = attempt?.avoided ?? []
            let handler = LinkHandler(
                machine: machine, number: number, dialled: dialled, callbacks: trackedCallbacks(),
                limits: limits.connection, shared: shared)
            if let attempt {
                let id = ObjectIdentifier(channel)
                handler.isProxied = attempt.isProxied
                handler.onHandshake = { attempt.results.continuation.yield((id, $0)) }
                handler.onStall = { [dialler] age, bytes in
                    dialler.history.withLock {
                        $0.stalled(attempt.route.key, after: age, bytesDelivered: bytes)
                    }
                }
            } else {
                handler.onSendingRoot = {
                    self.state.withLock { $0.slots.beganRootTransfer(on: number) }
                }
            }
            try channel.pipeline.syncOperations.addHandler(handler)
        }
    }

    private func takeNumber() -> UInt64 {
        state.withLock { state in
            defer { state.nextNumber += 1 }
            return state.nextNumber
        }
    }

    private func makeMachine(isInitiator: Bool, epochsBack: Int = 0, on loop: any EventLoop)
        -> LinkMachine
    {
        let secret = Bytes32(Sodium.random(32)) ?? .zero
        return LinkMachine(
            identity: identity, isInitiator: isInitiator, expecting: nil,
            ephemeral: AgreementKey(secret: secret), epochsBack: epochsBack, codec: codec(on: loop))
    }

    private func admit(_ channel: any Channel, as number: UInt64) -> Bool {
        let host: String = channel.remoteAddress?.ipAddress ?? ""
        let admission: HandshakeSlots.Admission = state.withLock { state in
            let admission: HandshakeSlots.Admission = state.slots.admit(number, from: host)
            if admission != .accepted { state.refused += 1 }
            if admission != .refused { state.halfOpen[number] = channel }
            return admission
        }
        if case .replaces(let evicted) = admission {
            state.withLock { $0.halfOpen[evicted] }?.close(promise: nil)
        }
        channel.closeFuture.whenComplete { _ in self.release(number) }
        return admission != .refused
    }

    private func release(_ number: UInt64) {
        state.withLock { state in
            state.slots.release(number)
            state.halfOpen[number] = nil
        }
    }

    private func codec(on loop: any EventLoop) -> Zstd? {
        guard compresses else { return nil }
        if let codec = Self.codecs.currentValue { return codec.value }
        guard let codec = Zstd() else { return nil }
        Self.codecs.currentValue = NIOLoopBoundBox(codec, eventLoop: loop)
        return codec
    }

    /// Wraps the owner's callbacks so that an established link frees its handshake slot.
    private func trackedCallbacks() -> LinkCallbacks {
        var tracked: LinkCallbacks = callbacks
        tracked.established = { connection, peer in
            self.release(connection.number)
            self.callbacks.established(connection, peer)
        }
        return tracked
    }
}
