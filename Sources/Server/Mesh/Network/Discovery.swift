// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshHealth
internal import MeshDiscovery
internal import MeshEngine
internal import MeshStore
internal import MeshTransport
internal import MeshTrust
internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// Signs and verifies multicast beacons, follows the host's interfaces, and records both for
/// `meshctl discovery`.
final class Discovery: Sendable {
    /// An interface that comes up causes several notifications.
    private static let settlingTime: Duration = .milliseconds(200)

    private let limiter = Mutex(DatagramLimiter(perSecond: 500))
    private let history = Mutex(DiscoveryLog())
    private let costs: Mutex<InterfaceCosts> = Mutex(InterfaceCosts())
    private let store: StoreReader
    private var identity: DataDirectory.Identity { store.identity }
    private let configuration: MeshConfiguration
    private let engine: EngineHandle
    private let counters: NodeCounters
    private let clock: any NodeClock
    /// This is false while a standby may have taken over. The two share a key but are not clones.
    private var isExclusive: Bool { store.availability.isExclusive }

    init(
        store: StoreReader, configuration: MeshConfiguration, engine: EngineHandle,
        counters: NodeCounters, clock: any NodeClock
    ) {
        (self.store, self.engine) = (store, engine)
        (self.configuration, self.counters, self.clock) = (configuration, counters, clock)
    }

    /// Tells the engine its own addresses, and in which networks it may dial those of peers.
    func publishNetworks() {
        engine.post(.mayDial(configuration.networks + BeaconPort.attachedNetworks()))
        let hosts: [String] = BeaconPort.lanHosts(
            listeningOn: configuration.listenHost, among: configuration.interfaces)
        engine.post(.listening(hosts: hosts))
    }

    func cost(of interface: String?) -> Int { costs.withLock { $0[interface] } }

    /// - Returns: nil if discovery is off, or if a standby may have taken over.
    func beacon(port: UInt16, counter: UInt64) -> [UInt8]? {
        guard configuration.discovery, isExclusive else { return nil }
        let secret: MeshSecret = identity.secrets.newest
        return Beacon(
            epoch: secret.epoch, node: identity.certificate.node, incarnation: store.incarnation,
            port: port, counter: counter
        ).encoded(mesh: identity.root.meshID, key: secret.beaconKey)
    }

    func log(of beacons: BeaconPort) -> DiscoveryLog {
        var log: DiscoveryLog = history.withLock { $0 }
        log.updateInterfaces(beacons.traffic)
        log.expire(at: clock.now)
        return log
    }

    /// How many rejected hosts were evicted from the full log.
    var unloggedHosts: UInt64 { history.withLock { $0.overflow } }

    func rejected(_ host: String?, code: String, reason: String) {
        history.withLock { $0.recordRejection(host ?? "?", code, reason: reason, at: clock.now) }
    }

    /// - Returns: whether the issue is new.
    func markIncompatible(_ issue: HealthIssue) -> Bool {
        history.withLock { $0.incompatible.insert(issue, at: clock.now) }
    }

    func clearIncompatible(_ name: String) { history.withLock { $0.incompatible.remove(name) } }

    func received(_ arrival: BeaconPort.Arrival) {
        do { try verify(arrival) } catch { counters.count(error) }
    }

    /// Joins the multicast groups whenever an interface changes, until the task is cancelled.
    ///
    /// It also joins them periodically, because switches forget their members.
    func followInterfaces(of beacons: BeaconPort, group: MultiThreadedEventLoopGroup) async {
        let (changes, changed) = AsyncStream.makeStream(
            of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let monitor = await InterfaceMonitor.watch(group: group) { changed.yield() }
        await withTaskGroup(of: Void.self) { tasks in
            tasks.addTask { [clock] in
                while !Task.isCancelled {
                    changed.yield()
                    try? await clock.sleep(for: .seconds(monitor?.isActive == true ? 60 : 10))
                }
            }
            var known: Set<String> = []
            for await _ in changes {
                try? await clock.sleep(for: Self.settlingTime)
                await refresh(beacons, known: &known)
            }
        }
        // Closing fails only if the socket is already closed.
        try? await monitor?.close().get()
    }

    private func refresh(_ beacons: BeaconPort, known: inout Set<String>) async {
        let ranks = InterfaceCosts()
        costs.withLock { $0 = ranks }
        await beacons.refresh()
        let current = Set(beacons.traffic.map { "\($0.name) \($0.address)" })
        history.withLock { log in
            log.began = log.began ?? clock.now
            log.missingInterfaces = (configuration.interfaces ?? []).filter { name in
                !beacons.traffic.contains { $0.name == name }
            }
        }
        publishNetworks()
        if !current.isSubset(of: known) { engine.post(.networkChanged) }
        known = current
    }

    private func verify(_ arrival: BeaconPort.Arrival) throws(BeaconRefusal) {
        guard limiter.withLock({ $0.take(at: clock.now) }) else { throw .overBudget }
        let beacon = try Beacon(decoding: arrival.bytes, mesh: identity.root.meshID) {
            identity.secrets[$0]?.beaconKey
        }
        let isOwn: Bool = beacon.node == identity.certificate.node
        let isInRange: Bool = arrival.interface != nil || configuration.beaconTTL > 1
        if isInRange {
            let interface: String = arrival.interface ?? DiscoveryLog.routed
            history.withLock { $0.recordBeacon(on: interface, isOwn: isOwn, at: clock.now) }
        }
        if isOwn {
            // Another process with this server's key is a clone, or a restored disk.
            if beacon.incarnation != store.incarnation, isExclusive {
                counters.count(.duplicateNode)
                engine.post(.cloneBeaconReceived)
            }
            throw .own
        }
        guard isInRange, let address = HostPort.dialable(arrival.source, port: beacon.port) else {
            rejected(
                HostPort.host(arrival.source), code: "interfaces_differ",
                reason: "its beacons arrive, but its address is outside this host's networks")
            throw .badSource
        }
        // A link to this address must get the same cost, or each beacon would replace it.
        // `arrival.interface` considers only the interfaces that discovery uses.
        let cost: Int = cost(of: BeaconPort.interface(of: arrival.source))
        engine.post(.beaconReceived(beacon.node, beacon.incarnation, address: address, cost: cost))
    }
}
