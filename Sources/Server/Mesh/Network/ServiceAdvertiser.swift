// SPDX-License-Identifier: Apache-2.0

internal import Logging
package import MeshCore
internal import MeshDiscovery
internal import MeshTransport
package import MeshTrust
internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// Advertises this server's HTTP API to applications on the LAN, by DNS-SD over multicast DNS.
package final class ServiceAdvertiser: Sendable {
    private let own: Certificate
    private let interfaces: [String]?
    private let clock: any NodeClock
    private let logger: Logger
    private let loggedErrors: Mutex<Set<String>> = Mutex([])
    /// The node's own loop stops first on a reload, and closing a port on it would then hang.
    private let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()
    /// By interface, because each may announce only its own addresses (RFC 6762, §6.2).
    private let responders = Mutex<[String: ServiceResponder]>([:])
    private let port = Mutex<BeaconPort?>(nil)
    /// Limits unicast replies. The responders limit multicast ones.
    private let limiter = Mutex(DatagramLimiter(perSecond: 20))

    /// The server's multicast DNS host name.
    package static func host(of server: Certificate) -> String {
        ServiceResponder.host(of: server.node)
    }

    init(own: Certificate, interfaces: [String]?, clock: any NodeClock, logger: Logger) {
        self.logger = logger
        (self.own, self.interfaces, self.clock) = (own, interfaces, clock)
    }

    /// Starts or updates the advertisement. Unchanged values are not announced again.
    package func advertise(
        port number: UInt16, at addresses: [IPAddress], isEncrypted: Bool
    ) async {
        guard !addresses.isEmpty || port.withLock({ $0 != nil }) else { return }
        await open().refresh()
        let ticket = own.ticket
        announce(
            Self.byInterface(addresses).mapValues {
                OfferedService(
                    server: ticket.node, site: ticket.site, node: own.node,
                    port: number, addresses: $0, isEncrypted: isEncrypted)
            })
        logNewErrors()
    }

    private func logNewErrors() {
        let offered: Set<String> = responders.withLock { Set($0.keys) }
        var errors: Set<String> = []
        for traffic in open().traffic where offered.contains(Self.interface(labelled: traffic.name))
        {
            if let error: String = traffic.error { errors.insert("\(traffic.name): \(error)") }
        }
        let logged: Set<String> = loggedErrors.withLock { exchange(&$0, with: errors) }
        for error in errors.subtracting(logged).sorted() {
            logger.log(.announceFailed, "Cannot advertise the API by DNS-SD on \(error)")
        }
    }

    package func stop() async {
        announce([:])
        await port.withLock { $0 }?.close()
    }

    /// Offers each interface its service, and withdraws the offer from all others.
    private func announce(_ services: [String: OfferedService]) {
        for interface in responders.withLock({ Set($0.keys) }).union(services.keys) {
            let effects = responders.withLock { responders in
                var responder = responders[interface] ?? ServiceResponder()
                let effects = responder.offer(services[interface], at: clock.now)
                responders[interface] = services[interface] == nil ? nil : responder
                return effects
            }
            perform(effects, on: interface)
        }
    }

    private static func byInterface(_ addresses: [IPAddress]) -> [String: [IPAddress]] {
        var groups: [String: [IPAddress]] = [:]
        for device in (try? System.enumerateDevices()) ?? [] {
            if let address = device.address?.ipAddress.flatMap({ IPAddress($0) }),
                addresses.contains(address)
            {
                groups[interface(labelled: device.name), default: []].append(address)
            }
        }
        return groups
    }

    /// An address label such as `eth0:1` belongs to the interface `eth0`.
    private static func interface(labelled label: String) -> String {
        String(label.prefix { $0 != ":" })
    }

    private func open() -> BeaconPort {
        port.withLock { port in
            if let port { return port }
            var settings = BeaconPort.Group()
            (settings.v4, settings.v6) = ("224.0.0.251", nil)
            (settings.port, settings.ttl) = (Int(ServiceResponder.port), 255)
            settings.interfaces = interfaces
            (settings.sendsFromPort, settings.byteCountMax) = (true, 9000)
            let new = BeaconPort(group: loop, settings: settings) { self.receive($0) }
            port = new
            return new
        }
    }

    private func receive(_ arrival: BeaconPort.Arrival) {
        // Only hosts on an attached network get a response, which prevents reflection attacks.
        guard DNSQuery.isQuery(arrival.bytes), let from = arrival.source.port,
            let interface = arrival.interface.map(Self.interface(labelled:))
        else { return }
        let effects = responders.withLock {
            $0[interface]?.receive(arrival.bytes, from: UInt16(clamping: from), at: clock.now)
        }
        perform(effects ?? [], on: interface, to: arrival.source)
    }

    private func perform(
        _ effects: [ServiceResponder.Effect], on interface: String,
        to requester: SocketAddress? = nil
    ) {
        guard let port = port.withLock({ $0 }) else { return }
        let multicast: @Sendable ([UInt8]) -> Void = { bytes in
            port.send(bytes, on: { Self.interface(labelled: $0) == interface })
        }
        for effect in effects {
            switch effect {
            case .multicast(let bytes, let delay) where delay == .zero: multicast(bytes)
            case .multicast(let bytes, let delay):
                loop.scheduleTask(in: .nanoseconds(delay.nanoseconds)) { multicast(bytes) }
            case .reply(let bytes):
                if let requester, limiter.withLock({ $0.take(at: clock.now) }) {
                    port.send(bytes, to: requester)
                }
            }
        }
    }
}
