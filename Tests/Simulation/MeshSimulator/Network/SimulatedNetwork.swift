// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshDiscovery
internal import MeshEngine
internal import MeshLink
internal import MeshStore
internal import MeshTrust

/// Carries datagrams and links between machines.
///
/// A link is a pair of real `LinkMachine`s, joined by a stream that keeps its order or breaks, as
/// TCP does.
final class SimulatedNetwork {
    private enum Segment {
        case bytes([UInt8])
        case close(reason: String)
    }

    private final class Endpoint {
        let node: SimulatedNode
        let process: Int
        let id: LinkID
        /// Nil at the end that accepted the connection.
        let dialled: Address?
        var machine: LinkMachine
        var multiplexer: Multiplexer?
        /// Nil if the link is carried, as the engines then transport its bytes.
        var remote: Endpoint?
        var tunnel: TunnelEnd?
        var peer: NodeID?
        var isEstablished: Bool = false
        /// Whether the handshake has paused for a root document, which has a longer timeout.
        var awaitsRoot: Bool = false
        var isClosed: Bool = false
        /// When the last segment that this end has sent arrives.
        var lastArrival = Instant(nanoseconds: 0)
        /// Incoming segments that wait for a partition or a pause to end.
        var held: [Segment] = []

        init(_ node: SimulatedNode, id: LinkID, dialled: Address?, machine: consuming LinkMachine) {
            self.node = node
            process = node.process
            self.id = id
            self.dialled = dialled
            self.machine = machine
        }
    }

    /// After removing a fault here, call `deliverHeldSegments`.
    var conditions = NetworkConditions()
    /// Whether all sites but the centre hear each other's beacons, as in an airport.
    var sitesShareLAN: Bool = false
    var deliver: (Input, SimulatedNode) -> Void = { _, _ in }
    /// Passes on a later root document that a machine has received in a handshake.
    var deliverRoot: (RootDocument, SimulatedNode) -> Void = { _, _ in }
    /// Is told the size of each datagram and segment that is sent.
    var meter: ((_ from: SimulatedNode, _ to: SimulatedNode, _ byteCount: Int) -> Void)?

    private let scheduler: Scheduler
    private let log: RunLog
    private let fleet: Fleet
    private var poweredOff: Set<Int> = []
    /// The open endpoints, by machine and link number.
    private var endpoints: [Int: [UInt64: Endpoint]] = [:]
    private var lastLinkNumbers: [Int: UInt64] = [:]
    /// The partial messages that each machine keeps, to resume them on a new link.
    private var retained: [Int: RetainedBlocks] = [:]

    init(scheduler: Scheduler, log: RunLog, fleet: Fleet) {
        (self.scheduler, self.log, self.fleet) = (scheduler, log, fleet)
    }

    // MARK: Reachability

    /// Whether packets pass in both directions.
    func connects(_ node: SimulatedNode, _ other: SimulatedNode) -> Bool {
        carries(from: node, to: other) && carries(from: other, to: node)
    }

    private func carries(from: SimulatedNode, to: SimulatedNode) -> Bool {
        !poweredOff.contains(from.index) && !poweredOff.contains(to.index)
            && conditions.allows(from: from, to: to)
    }

    private func latency(from: SimulatedNode, to: SimulatedNode) -> Duration {
        scheduler.jittered(from.site == to.site ? .microseconds(300) : .milliseconds(20), by: 0.3)
    }

    func powerOn(_ node: SimulatedNode) { poweredOff.remove(node.index) }

    func powerOff(_ node: SimulatedNode) { poweredOff.insert(node.index) }

    func unplug(_ node: SimulatedNode) { conditions.unplugged.insert(node.index) }

    func plugIn(_ node: SimulatedNode) {
        conditions.unplugged.remove(node.index)
        deliverHeldSegments()
    }

    /// Makes a firewall drop everything between two machines, which still reach all others.
    func setBlocked(_ isBlocked: Bool, between node: SimulatedNode, and other: SimulatedNode) {
        if isBlocked {
            conditions.blocked.insert([node.index, other.index])
        } else {
            conditions.blocked.remove([node.index, other.index])
            deliverHeldSegments()
        }
    }

    func reconnect(site: String) {
        conditions.partitionedSites.remove(site)
        conditions.cutLines.remove(site)
        conditions.outboundBlocked.remove(site)
        conditions.inboundBlocked.remove(site)
        deliverHeldSegments()
    }

    /// Removes every fault, and discards what machines keep of interrupted messages.
    func reset() { (conditions, retained) = (NetworkConditions(), [:]) }

    // MARK: Datagrams

    func send(datagram: [UInt8], from: SimulatedNode, to address: Address) {
        guard let to = fleet.nodes.first(where: { $0.address == address }) else { return }
        carry(datagram, from: from, to: to) { self.deliver(.datagram($0, from: from.host), to) }
    }

    func sendBeacon(from: SimulatedNode, counter: UInt64) {
        guard let store = from.store else { return }
        let secret: MeshSecret = store.reader.identity.secrets.newest
        let mesh: MeshID = from.identity.root.meshID
        let datagram: [UInt8] = Beacon(
            epoch: secret.epoch, node: from.id, incarnation: store.reader.incarnation, port: 7374,
            counter: counter
        ).encoded(mesh: mesh, key: secret.beaconKey)
        for to in fleet.nodes where to !== from {
            let isShared: Bool = sitesShareLAN && ![from.site, to.site].contains("centre")
            guard to.site == from.site || isShared else { continue }
            carry(datagram, from: from, to: to) { bytes in
                // A real server also drops a beacon that is truncated, or of an unknown epoch.
                let beacon = try? Beacon(decoding: bytes, mesh: mesh) {
                    to.store?.reader.identity.secrets[$0]?.beaconKey
                }
                guard let beacon else { return }
                self.deliver(
                    .beaconReceived(beacon.node, beacon.incarnation, address: from.address), to)
            }
        }
    }

    private func carry(
        _ datagram: [UInt8], from: SimulatedNode, to: SimulatedNode,
        receive: @escaping ([UInt8]) -> Void
    ) {
        guard carries(from: from, to: to), !scheduler.flip(conditions.loss) else { return }
        meter?(from, to, datagram.count)
        var bytes = datagram
        if scheduler.flip(conditions.truncation) {
            bytes.removeLast(scheduler.draw(in: 0...bytes.count))
        }
        for _ in 0..<(scheduler.flip(conditions.duplication) ? 2 : 1) {
            // The factor lets datagrams overtake each other.
            let delay: Duration = latency(from: from, to: to) * scheduler.draw(in: 1...3)
            scheduler.schedule(after: delay) {
                if to.isUp, self.carries(from: from, to: to) { receive(bytes) }
            }
        }
    }

    // MARK: Opening and closing links

    func dial(_ address: Address, avoiding avoided: Set<NodeID>, from node: SimulatedNode) {
        let process: Int = node.process
        func refuse(
            after delay: Duration, _ reason: String, _ cause: DialFailure.Cause = .unreachable
        ) {
            scheduler.schedule(after: delay) {
                guard node.process == process else { return }
                self.deliver(.dialFailed(address: address, DialFailure(cause, reason)), node)
            }
        }
        guard let target = fleet.nodes.first(where: { $0.address == address }),
            connects(node, target)
        else { return refuse(after: .seconds(2), "timed out") }
        if target === node { return refuse(after: .milliseconds(1), "own address", .ownAddress) }
        guard target.isUp, !target.isPaused else {
            return refuse(after: latency(from: node, to: target) * 2, "refused")
        }
        let found: NodeID = target.identity.certificate.node
        if avoided.contains(found) {
            return scheduler.schedule(after: latency(from: node, to: target) * 4) {
                if node.process == process { self.deliver(.dialAvoided(address, found), node) }
            }
        }
        let near: Endpoint = openEndpoint(at: node, dialling: address)
        let far: Endpoint = openEndpoint(at: target, dialling: nil)
        (near.remote, far.remote) = (far, near)
        for end in [near, far] { expectHandshake(at: end, within: .seconds(5)) }
        transmit(.bytes(near.machine.opening()), from: near)
    }

    func open(_ tunnel: TunnelEnd, at node: SimulatedNode) {
        let end: Endpoint = openEndpoint(at: node, dialling: nil, through: tunnel)
        expectHandshake(at: end, within: .seconds(30))
        if tunnel.id.isOutgoing { transmit(.bytes(end.machine.opening()), from: end) }
    }

    func receive(_ event: TunnelEvent, from tunnel: TunnelID, at node: SimulatedNode) {
        guard let end = openEndpoints(of: node).first(where: { $0.tunnel?.id == tunnel }) else {
            return
        }
        let segment: Segment =
            if case .bytes(let bytes) = event { .bytes(bytes) } else { .close(reason: "closed") }
        scheduler.schedule(after: .zero) { self.receive(segment, at: end) }
    }

    private func expectHandshake(at end: Endpoint, within timeout: Duration) {
        scheduler.schedule(after: timeout) {
            if exchange(&end.awaitsRoot, with: false) {
                self.expectHandshake(at: end, within: .seconds(60))
            } else if !end.isEstablished {
                self.close(end, reason: "no handshake in time")
            }
        }
    }

    private func openEndpoint(
        at node: SimulatedNode, dialling address: Address?, through tunnel: TunnelEnd? = nil
    ) -> Endpoint {
        let own: DataDirectory.Identity = node.store?.reader.identity ?? node.identity
        let identity = LinkIdentity(
            certificate: own.certificate, key: own.linkKey, root: own.root, secrets: own.secrets,
            version: "0.1.0")
        let machine = LinkMachine(
            identity: identity, isInitiator: tunnel?.id.isOutgoing ?? (address != nil),
            expecting: nil,
            ephemeral: AgreementKey(secret: SimulatedTrust.bytes(&scheduler.random)))
        let number: UInt64 = lastLinkNumbers[node.index, default: 0] + 1
        lastLinkNumbers[node.index] = number
        let end = Endpoint(node, id: LinkID(number), dialled: address, machine: machine)
        end.tunnel = tunnel
        endpoints[node.index, default: [:]][number] = end
        return end
    }

    /// Closes a link for the runtime, which tells its engine itself.
    func close(_ link: LinkID, at node: SimulatedNode, reason: String) {
        guard let end = endpoints[node.index]?[link.number] else { return }
        close(end, reason: reason, notifies: false)
    }

    func closeLinks(of node: SimulatedNode, reason: String) {
        for end in openEndpoints(of: node) { close(end, reason: reason) }
    }

    /// Closes both ends of each link at once, so that no peer waits for a timeout.
    func severLinks(of node: SimulatedNode, reason: String) {
        for end in openEndpoints(of: node) {
            if let remote = end.remote { close(remote, reason: reason) }
            close(end, reason: reason)
        }
    }

    /// Drops a machine's links without notifying its peers, as a power cut does.
    func dropLinks(of node: SimulatedNode) {
        for end in openEndpoints(of: node) { end.isClosed = true }
        (endpoints[node.index], retained[node.index]) = (nil, nil)
    }

    /// The remote end learns of the close after everything that was sent before it.
    private func close(_ end: Endpoint, reason: String, notifies: Bool = true) {
        guard !end.isClosed else { return }
        end.isClosed = true
        endpoints[end.node.index]?[end.id.number] = nil
        transmit(.close(reason: reason), from: end)
        guard end.process == end.node.process else { return }
        if let remainder = end.multiplexer?.blocksToRetain, let peer = end.peer {
            retained[end.node.index, default: RetainedBlocks()].keep(remainder, of: peer)
        }
        guard notifies else { return }
        if end.isEstablished {
            deliver(.linkDown(end.id, reason: .transport(reason)), end.node)
        } else if let address = end.dialled {
            deliver(.dialFailed(address: address, DialFailure(.unreachable, reason)), end.node)
        }
    }

    // MARK: Listing links

    /// Includes the links whose handshake is in progress.
    func links(of node: SimulatedNode) -> [LinkID] { openEndpoints(of: node).map(\.id) }

    func establishedLinks(of node: SimulatedNode) -> [LinkID] {
        openEndpoints(of: node).filter(\.isEstablished).map(\.id)
    }

    /// The machines to which a node believes that it has an established link.
    func peers(of node: SimulatedNode) -> [SimulatedNode] {
        openEndpoints(of: node).filter(\.isEstablished).compactMap(\.remote?.node)
    }

    /// The peers whose end of the link is established and open too.
    func mutualPeers(of node: SimulatedNode) -> [SimulatedNode] {
        openEndpoints(of: node).filter(\.isEstablished).compactMap(\.remote)
            .filter { $0.isEstablished && !$0.isClosed }.map(\.node)
    }

    private func openEndpoints(of node: SimulatedNode) -> [Endpoint] {
        (endpoints[node.index] ?? [:]).values.sorted { $0.id.number < $1.id.number }
    }

    // MARK: Sending on links

    func send(_ message: LinkMessage, on link: LinkID, from node: SimulatedNode) {
        send(encoded: message.encoded, on: link, from: node)
    }

    func send(encoded message: [UInt8], on link: LinkID, from node: SimulatedNode) {
        guard let end = endpoints[node.index]?[link.number] else { return }
        guard end.multiplexer != nil else { return encrypt(message, at: end) }
        end.multiplexer?.send(message)
        pump(end)
    }

    private func pump(_ end: Endpoint) {
        while !end.isClosed, let message = end.multiplexer?.next(now: scheduler.now) {
            encrypt(message, at: end)
        }
    }

    private func encrypt(_ message: [UInt8], at end: Endpoint) {
        do throws(LinkError) {
            transmit(.bytes(try end.machine.encrypt(message)), from: end)
        } catch { close(end, reason: "\(error)") }
    }

    private func transmit(_ segment: Segment, from end: Endpoint) {
        if let tunnel = end.tunnel {
            let event: TunnelEvent =
                if case .bytes(let bytes) = segment { .bytes(bytes) } else { .closed }
            return scheduler.schedule(after: .zero) {
                if end.process == end.node.process {
                    self.deliver(.tunnel(tunnel.id, event), end.node)
                }
            }
        }
        guard let remote = end.remote else { return }
        if case .bytes(let bytes) = segment { meter?(end.node, remote.node, bytes.count) }
        var segment = segment
        if case .bytes(var bytes) = segment, !bytes.isEmpty, scheduler.flip(conditions.corruption) {
            let offset: Int = scheduler.draw(below: bytes.count)
            bytes[offset] ^= 1 << UInt8(scheduler.draw(below: 8))
            segment = .bytes(bytes)
        }
        var delay: Duration = latency(from: end.node, to: remote.node)
        // Each loss costs a retransmission timeout.
        for _ in 0..<6 where scheduler.flip(conditions.loss) { delay += .milliseconds(200) }
        // A segment never overtakes the one before it.
        var arrival: Instant = max(
            scheduler.now.advanced(by: delay), end.lastArrival.advanced(by: .nanoseconds(1)))
        if let rate = conditions.bytesPerSecond, end.node.site != remote.node.site,
            case .bytes(let bytes) = segment
        {
            arrival = arrival.advanced(by: .seconds(bytes.count) / rate)
            log.mark(.linkSlow)
        }
        end.lastArrival = arrival
        scheduler.schedule(at: arrival) { self.arrive(segment, at: remote) }
    }

    // MARK: Receiving on links

    private func arrive(_ segment: Segment, at end: Endpoint) {
        guard let sender = end.remote, !end.isClosed || !sender.isClosed else { return }
        if end.isClosed { return sendReset(from: end) }
        if !connects(end.node, sender.node) || end.node.isPaused || !end.held.isEmpty {
            return end.held.append(segment)
        }
        receive(segment, at: end)
    }

    /// Delivers, in order, the segments that no partition or pause holds back any more.
    func deliverHeldSegments() {
        for node in fleet.nodes {
            for end in openEndpoints(of: node) where !end.isClosed && !end.held.isEmpty {
                guard let sender = end.remote, !node.isPaused, connects(node, sender.node) else {
                    continue
                }
                let held: [Segment] = end.held
                end.held = []
                for segment in held { receive(segment, at: end) }
            }
        }
    }

    private func receive(_ segment: Segment, at end: Endpoint) {
        guard !end.isClosed, end.process == end.node.process, end.node.isUp else {
            return sendReset(from: end)
        }
        switch segment {
        case .close(let reason): close(end, reason: reason)
        case .bytes(let bytes):
            do throws(LinkError) {
                for event in try end.machine.receive(bytes) { try handle(event, at: end) }
                while end.machine.isSendingRoot {
                    for event in try end.machine.continueRoot() { try handle(event, at: end) }
                }
                pump(end)
            } catch {
                if error == .badFrame { log.mark(.bytesChanged) }
                close(end, reason: "\(error)")
            }
        }
    }

    /// TCP repeats an unanswered segment with growing pauses, so a machine that returns resets it.
    private func sendReset(from end: Endpoint, nextPause: Duration = .seconds(1)) {
        guard let sender = end.remote, !sender.isClosed else { return }
        scheduler.schedule(after: latency(from: end.node, to: sender.node)) {
            if self.connects(end.node, sender.node) { return self.close(sender, reason: "reset") }
            self.scheduler.schedule(after: nextPause) {
                self.sendReset(from: end, nextPause: min(nextPause * 2, .seconds(120)))
            }
        }
    }

    private func handle(_ event: LinkMachine.Event, at end: Endpoint) throws(LinkError) {
        switch event {
        case .send(let bytes): transmit(.bytes(bytes), from: end)
        case .message(let bytes) where end.multiplexer != nil:
            let message: [UInt8]? = try end.multiplexer?.receive(bytes, now: scheduler.now)
            deliver(message.map { .message(end.id, $0) } ?? .progress(end.id), end.node)
        case .message(let bytes): deliver(.message(end.id, bytes), end.node)
        case .established(let peer):
            end.isEstablished = true
            end.peer = peer.certificate.node
            end.multiplexer = end.machine.multiplexer(for: peer)
            end.multiplexer?.resume(
                from: retained[end.node.index]?.take(of: peer.certificate.node) ?? [])
            let key: Bytes32 = SimulatedTrust.bytes(&scheduler.random)
            if let tunnel = end.tunnel {
                log.mark(.carried)
                let origin = LinkOrigin(through: tunnel, datagramKey: key)
                return deliver(.linkUp(end.id, peer, origin), end.node)
            }
            guard let remote = end.remote?.node else { return }
            let origin = LinkOrigin(
                remote: "\(remote.host):\(20_000 + end.id.number)", dialled: end.dialled,
                isLocal: remote.site == end.node.site, host: remote.host, datagramKey: key)
            deliver(.linkUp(end.id, peer, origin), end.node)
        case .transferringRoot: end.awaitsRoot = true
        case .newRoot(let root): deliverRoot(root, end.node)
        case .ended(let error): close(end, reason: "\(error)")
        }
    }
}
