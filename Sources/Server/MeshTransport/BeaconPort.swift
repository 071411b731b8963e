// SPDX-License-Identifier: Apache-2.0

internal import CNIOLinux
internal import Glibc
package import MeshCore
package import NIOCore
internal import NIOPosix
internal import Synchronization

/// Sends and receives multicast datagrams on every interface, over IPv4 and IPv6, without
/// interpreting them. Discovery beacons and multicast DNS both use it.
///
/// One socket per address family receives. One socket per interface sends, because the outgoing
/// interface is a socket option. Each `refresh` joins the groups again, because addresses change
/// and switches expire group memberships.
package final class BeaconPort: Sendable {
    /// The maximum number of datagrams read from one socket in 100 ms.
    private static let readLimit = 50
    private let pauseCount = Atomic<Int>(0)
    /// How often reading was paused because that limit was reached.
    package var pauses: Int { pauseCount.load(ordering: .relaxed) }

    /// The multicast group and its socket options.
    package struct Group: Sendable {
        package var v4 = "239.255.73.74"
        /// Nil disables IPv6.
        package var v6: String? = "ff15::7374"
        package var port = 7375
        /// How many routers a beacon may cross, plus one.
        package var ttl = 1
        /// Interfaces by name; nil for all that are up.
        package var interfaces: [String]?
        /// Whether `port` is also the source port. Other programs may then share it.
        package var sendsFromPort = false
        /// The socket truncates longer datagrams. The default is one more than the longest beacon,
        /// so that an oversized one can be recognised.
        package var byteCountMax = 257

        package init() {}
    }

    package struct Arrival: Sendable {
        package let bytes: [UInt8]
        package let source: SocketAddress
        /// The local interface whose network the source is in; nil if it is in none.
        package let interface: String?
    }

    /// The send statistics of one interface.
    package struct Traffic: Sendable {
        package let name: String
        /// The source address of its datagrams.
        package let address: String
        package var sent: UInt64 = 0
        /// The number of datagrams that could not be sent.
        package var lost: UInt64 = 0
        /// Why the last send failed, or the interface cannot send or receive at all.
        package var error: String?
    }

    private struct Sender: Sendable {
        let name: String
        let key: String
        let socket: DatagramSocket
        let destination: SocketAddress
        let membership: Joined
        var traffic: Traffic
    }

    /// A group that a receiver has joined on an interface.
    private struct Joined: Hashable, Sendable {
        let name: String
        let index: Int
        let family: CInt

        init?(_ device: NIONetworkDevice) {
            guard let address = device.address else { return nil }
            (name, index) = (device.name, device.interfaceIndex)
            family = address.protocol.rawValue
        }
    }

    private struct State {
        var receivers: [any Channel] = []
        var senders: [Sender] = []
        var joined: Set<Joined> = []
        var devices: [NIONetworkDevice] = []
        /// Why an address family has no receiver.
        var bindErrors: [CInt: String] = [:]
        var joinErrors: [Joined: String] = [:]
        /// The interfaces whose sender could not be opened.
        var unopened: [Traffic] = []

        var traffic: [Traffic] {
            let opened: [Traffic] = senders.map { sender in
                var traffic: Traffic = sender.traffic
                let receiveError: String? =
                    bindErrors[sender.membership.family] ?? joinErrors[sender.membership]
                if traffic.error == nil { traffic.error = receiveError }
                return traffic
            }
            return opened + unopened
        }
    }

    private let group: any EventLoopGroup
    private let settings: Group
    private let onReceive: @Sendable (Arrival) -> Void
    private let state = Mutex(State())

    /// No socket is opened until `refresh` is called.
    package init(
        group: any EventLoopGroup, settings: Group, onReceive: @escaping @Sendable (Arrival) -> Void
    ) {
        self.group = group
        self.settings = settings
        self.onReceive = onReceive
    }

    package var traffic: [Traffic] { state.withLock { $0.traffic } }

    private static var allDevices: [NIONetworkDevice] { (try? System.enumerateDevices()) ?? [] }

    package static func attachedNetworks() -> [IPNetwork] {
        allDevices.compactMap { device in
            guard let host = device.address?.ipAddress.flatMap({ IPAddress($0) }),
                let mask = device.netmask?.ipAddress.flatMap({ IPAddress($0) })
            else { return nil }
            return IPNetwork(host, bits: mask.bytes.reduce(0) { $0 + $1.nonzeroBitCount })
        }
    }

    /// The addresses at which a listener can be dialled from this host's LANs, IPv4 first.
    package static func lanHosts(listeningOn listener: String, among names: [String]?) -> [String] {
        let hosts: [String] = allDevices.compactMap { device in
            guard let address = device.address, isLAN(device.name, among: names),
                listener == ListenHost.wildcard || listener == address.ipAddress
                    || (listener == "::" && address.protocol == .inet6)
            else { return nil }
            return HostPort.host(address)
        }
        // A link-local address includes the name of an interface of this host.
        return hosts.filter { !$0.contains(":") }
            + hosts.filter { $0.contains(":") && !$0.contains("%") }
    }

    /// Brings the sockets and group memberships in line with the host's current interfaces.
    package func refresh() async {
        let devices = Self.allDevices.filter { device in
            device.multicastSupported && (settings.interfaces?.contains(device.name) ?? true)
                && (device.name != "lo" || settings.interfaces?.contains("lo") == true)
        }
        await closeStaleReceivers(devices)
        await openReceivers()
        for receiver in state.withLock({ $0.receivers }) { await join(receiver, devices) }
        let current = Set(devices.compactMap { Self.key($0) })
        let stale = state.withLock { state in
            state.devices = devices
            let split = state.senders.partition { !current.contains($0.key) }
            defer { state.senders.removeSubrange(split...) }
            return Array(state.senders[split...])
        }
        for sender in stale { sender.socket.close() }
        let known = Set(state.withLock { $0.senders.map(\.key) })
        var unopened: [Traffic] = []
        for device in devices {
            guard let key = Self.key(device), !known.contains(key) else { continue }
            do {
                guard let sender = try open(device, key: key) else { continue }
                state.withLock { $0.senders.append(sender) }
            } catch {
                var traffic = Traffic(name: device.name, address: device.address?.ipAddress ?? "")
                traffic.error = "cannot open a socket: \(Self.reason(for: error))"
                unopened.append(traffic)
            }
        }
        state.withLock { $0.unopened = unopened }
    }

    private static func reason(for error: any Error) -> String {
        (error as? IOError).map { String(cString: strerror($0.errnoCode)) } ?? "\(error)"
    }

    /// The key includes the index, which changes when an interface is recreated.
    private static func key(_ device: NIONetworkDevice) -> String? {
        device.address?.ipAddress.map { "\(device.name) \(device.interfaceIndex) \($0)" }
    }

    private func bootstrap() -> DatagramBootstrap {
        let reusePort = ChannelOptions.Types.SocketOption(
            level: .socket, name: NIOBSDSocket.Option(rawValue: CInt(SO_REUSEPORT)))
        return DatagramBootstrap(group: group)
            .channelOption(.socketOption(.so_reuseaddr), value: 1)
            .channelOption(reusePort, value: 1)
            .channelOption(
                .recvAllocator,
                value: FixedSizeRecvByteBufferAllocator(capacity: settings.byteCountMax))
    }

    /// Closes the receiver of each address family that has lost an interface.
    ///
    /// The stale group membership would otherwise count towards the socket's limit (20 for IPv4).
    private func closeStaleReceivers(_ devices: [NIONetworkDevice]) async {
        let current = Set(devices.compactMap(Joined.init))
        let closed = state.withLock { state in
            let families = Set(state.joined.subtracting(current).map(\.family))
            state.joined = state.joined.filter { !families.contains($0.family) }
            state.joinErrors = state.joinErrors.filter { current.contains($0.key) }
            return state.receivers.filter { receiver in
                receiver.localAddress.map { families.contains($0.protocol.rawValue) } == true
            }
        }
        for receiver in closed { try? await receiver.close().get() }
    }

    /// Opens the missing receivers. IPv6 may become available long after startup.
    private func openReceivers() async {
        let open = state.withLock { state in
            state.receivers.removeAll { !$0.isActive }
            return state.receivers.compactMap { $0.localAddress?.protocol }
        }
        for host in [settings.v4, settings.v6].compactMap(\.self) {
            guard let address = try? SocketAddress(ipAddress: host, port: settings.port),
                !open.contains(address.protocol)
            else { continue }
            let family: CInt = address.protocol.rawValue
            let binding: EventLoopFuture<any Channel> = bootstrap().channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let handler = DatagramHandler(
                        atMost: Self.readLimit,
                        onPause: { self.pauseCount.add(1, ordering: .relaxed) },
                        onReceive: { self.receive($0) })
                    try channel.pipeline.syncOperations.addHandler(handler)
                }
            }.bind(to: address)
            var failure: String?
            do {
                let receiver: any Channel = try await binding.get()
                state.withLock { $0.receivers.append(receiver) }
            } catch {
                failure = "cannot listen on UDP port \(settings.port): \(Self.reason(for: error))"
            }
            state.withLock { $0.bindErrors[family] = failure }
        }
    }

    /// Joins the group on every interface of the receiver's family, leaving it first if necessary.
    private func join(_ receiver: any Channel, _ devices: [NIONetworkDevice]) async {
        guard let channel = receiver as? any MulticastChannel, let local = receiver.localAddress
        else { return }
        let text = local.protocol == .inet ? settings.v4 : settings.v6
        guard let text, let target = try? SocketAddress(ipAddress: text, port: settings.port) else {
            return
        }
        var names: Set<String> = []
        for device in devices where device.address?.protocol == local.protocol {
            guard names.insert(device.name).inserted, let key = Joined(device) else {
                continue
            }
            if state.withLock({ !$0.joined.insert(key).inserted }) {
                try? await channel.leaveGroup(target, device: device).get()
            }
            var failure: String?
            do {
                try await channel.joinGroup(target, device: device).get()
            } catch let error as IOError where error.errnoCode == EADDRINUSE {
                // An alias of this interface has already joined.
            } catch {
                failure = "cannot join the group \(text): \(Self.reason(for: error))"
            }
            state.withLock { $0.joinErrors[key] = failure }
        }
    }

    /// Returns nil for an address that needs no sender.
    private func open(_ device: NIONetworkDevice, key: String) throws -> Sender? {
        guard let address = device.address, let host = address.ipAddress,
            let membership = Joined(device)
        else { return nil }
        let isV4 = address.protocol == .inet
        // One IPv6 address per interface is enough, and only the link-local one always exists.
        if !isV4, !host.lowercased().hasPrefix("fe80") { return nil }
        let text = isV4 ? settings.v4 : settings.v6
        guard let text, let destination = try? SocketAddress(ipAddress: text, port: settings.port),
            let any = try? SocketAddress(ipAddress: isV4 ? "0.0.0.0" : "::", port: 0)
        else { return nil }
        // Binding to the group sets the source port without capturing unicast datagrams.
        let socket = try DatagramSocket(
            boundTo: settings.sendsFromPort ? destination : any, isShared: settings.sendsFromPort)
        if settings.sendsFromPort {
            // This socket is never read, so it should not receive multicast.
            _ =
                isV4
                ? socket.set(CInt(IPPROTO_IP), IP_MULTICAST_ALL, value: CInt(0))
                : socket.set(CInt(IPPROTO_IPV6), 29, value: CInt(0))  // IPV6_MULTICAST_ALL
        }
        let ttl = CInt(clamping: settings.ttl)
        let level = CInt(isV4 ? IPPROTO_IP : IPPROTO_IPV6)
        let isSet =
            if isV4, case .v4(let v4) = address {
                socket.set(level, IP_MULTICAST_IF, value: v4.address.sin_addr)
                    && socket.set(level, IP_MULTICAST_TTL, value: ttl)
                    && socket.set(level, IP_MULTICAST_LOOP, value: CInt(1))
            } else {
                socket.set(level, IPV6_MULTICAST_IF, value: CInt(clamping: device.interfaceIndex))
                    && socket.set(level, IPV6_MULTICAST_HOPS, value: ttl)
                    && socket.set(level, IPV6_MULTICAST_LOOP, value: CInt(1))
            }
        guard isSet else { throw IOError(errnoCode: errno, reason: "setsockopt") }
        return Sender(
            name: device.name, key: key, socket: socket, destination: destination,
            membership: membership, traffic: Traffic(name: device.name, address: host))
    }

    private func receive(_ envelope: AddressedEnvelope<ByteBuffer>) {
        let bytes = Array(envelope.data.readableBytesView)
        let source = envelope.remoteAddress
        onReceive(
            Arrival(
                bytes: bytes, source: source,
                interface: Self.interface(of: source, state.withLock { $0.devices })))
    }

    private static func interface(
        of source: SocketAddress, _ devices: [NIONetworkDevice]
    ) -> String? {
        guard let text = source.ipAddress, let from = source.networkBytes else { return nil }
        if text.lowercased().hasPrefix("fe80"), case .v6(let v6) = source {
            let index = Int(v6.address.sin6_scope_id)
            return devices.first { $0.interfaceIndex == index }?.name
        }
        return devices.first { device in
            guard let own = device.address?.networkBytes,
                let mask = device.netmask?.networkBytes, own.count == from.count,
                mask.count == from.count
            else { return false }
            return zip(zip(own, from), mask).allSatisfy { $0.0 & $1 == $0.1 & $1 }
        }?.name
    }

    /// The local interface whose network contains an address; nil if there is none.
    package static func interface(of address: SocketAddress) -> String? {
        interface(of: address, allDevices)
    }

    /// Whether an interface is a LAN with multicast, and not a tunnel or point-to-point link.
    /// Loopback counts only if `interfaces` names it.
    package static func isLAN(_ name: String, among interfaces: [String]?) -> Bool {
        guard interfaces?.contains(name) ?? (name != "lo") else { return false }
        return allDevices.contains {
            $0.name == name && $0.multicastSupported && $0.pointToPointDestinationAddress == nil
        }
    }

    /// Sends a unicast datagram from a sender socket of the same address family.
    package func send(_ bytes: [UInt8], to address: SocketAddress) {
        let socket = state.withLock { state in
            state.senders.first { $0.socket.family == address.protocol }?.socket
        }
        _ = socket?.send(bytes, to: address)
    }

    package func send(_ bytes: [UInt8], on accepts: (String) -> Bool = { _ in true }) {
        state.withLock { state in
            for index in state.senders.indices where accepts(state.senders[index].name) {
                let sender = state.senders[index]
                if let error = sender.socket.send(bytes, to: sender.destination) {
                    state.senders[index].traffic.lost += 1
                    state.senders[index].traffic.error = String(cString: strerror(error))
                } else {
                    state.senders[index].traffic.sent += 1
                    state.senders[index].traffic.error = nil
                }
            }
        }
    }

    package func close() async {
        let receivers = state.withLock { state in
            for sender in state.senders { sender.socket.close() }
            defer { state = State() }
            return state.receivers
        }
        for receiver in receivers { try? await receiver.close().get() }
    }
}
