// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
@testable import MeshMembership
import MeshTesting

/// Runs real `Membership` state machines in virtual time. Datagrams can be lost, delayed or blocked
/// by a partition. Links lose nothing, but can break.
struct VirtualSite {
    struct Host {
        var machine: Membership
        let key: SigningKey
        let site: String
        let isCentral: Bool
        var incarnation: UInt64
        var isUp = true
        var isPaused = false
        /// Whether it forges an ack for every ping request.
        var isLiar = false
    }

    private struct Packet {
        let at: Instant
        let from: Int
        let to: Int
        let content: Content
    }

    private enum Content {
        case datagram([UInt8])
        case link([Rumour])
        case pong
    }

    static let step = Duration.milliseconds(100)
    var hosts: [Host] = []
    var now = Instant(nanoseconds: 0)
    /// The probability that a datagram is lost.
    var loss = 0.0
    var delay = Duration.milliseconds(1)
    /// The connected pairs of hosts. A pair holds two indexes into `hosts`, the lower one first.
    var links: Set<[Int]> = []
    var datagrams = 0
    var bytesSent = 0
    var suspicions = 0
    /// How often a running member was declared away.
    var falseAways = 0
    var dialsPeriodically = true
    /// The pairs of hosts that cannot reach each other, even after `heal`.
    var broken: Set<[Int]> = []
    /// Whether the current partition stops traffic from the first host to the second.
    private var partitionBlocks: (Int, Int) -> Bool = { _, _ in false }
    private var packets: [Packet] = []
    private var random: SeededGenerator
    private let mesh: MeshID = TestMesh.bytes(9, 9)
    private let tuning: MembershipTuning

    init(seed: UInt64, tuning: MembershipTuning = MembershipTuning()) {
        random = SeededGenerator(seed: seed)
        self.tuning = tuning
    }

    mutating func add(_ count: Int, site: String = "s1", isCentral: Bool = false) {
        for _ in 0..<count {
            let number = hosts.count
            let key = SigningKey(
                seed: Blake2b.hash([UInt8(number & 255), UInt8(number >> 8), 1]).bytes)
            let incarnation = UInt64(number + 1) << 32
            hosts.append(
                Host(
                    machine: machine(key, site, isCentral, incarnation), key: key, site: site,
                    isCentral: isCentral, incarnation: incarnation))
        }
    }

    private mutating func machine(
        _ key: SigningKey, _ site: String, _ isCentral: Bool, _ incarnation: UInt64
    ) -> Membership {
        Membership(
            .init(key: key, mesh: mesh, site: site, isCentral: isCentral),
            incarnation: Incarnation(incarnation), port: 7374, tuning: tuning,
            seed: random.next(), now: now)
    }

    func id(_ host: Int) -> NodeID { hosts[host].key.publicKey.node }

    /// Returns the index in an address such as "h3".
    private func host(_ address: Address) -> Int? { Int(address.host.dropFirst()) }

    func state(of other: Int, at host: Int) -> Member.State? {
        hosts[host].machine.member(id(other))?.state
    }

    /// Links two hosts, which admit each other and exchange keys and member tables.
    mutating func link(_ first: Int, _ other: Int) {
        guard hosts[first].isUp, hosts[other].isUp, !isBlocked(first, other),
            !isBlocked(other, first),
            links.insert([min(first, other), max(first, other)]).inserted
        else { return }
        let keys = [
            Blake2b.hash(littleEndianBytes(random.next())).bytes,
            Blake2b.hash(littleEndianBytes(random.next())).bytes,
        ]
        for (index, (local, remote)) in [(first, other), (other, first)].enumerated() {
            let peer = hosts[remote]
            hosts[local].machine.admit(
                id(remote), site: peer.site, isCentral: peer.isCentral, now: now)
            hosts[local].machine.setKeys(
                id(remote), sends: keys[1 - index], receives: keys[index])
            hosts[local].machine.linked(id(remote), host: "h\(remote)", now: now)
        }
        performEffects(of: first)
        performEffects(of: other)
    }

    private func littleEndianBytes(_ number: UInt64) -> [UInt8] {
        (0..<8).map { UInt8(truncatingIfNeeded: number >> (8 * UInt64($0))) }
    }

    mutating func linkAll() {
        for first in hosts.indices {
            for other in hosts.indices where first < other { link(first, other) }
        }
    }

    mutating func unlink(_ pair: [Int], isOrderly: Bool = false) {
        guard links.remove(pair) != nil else { return }
        for (local, remote) in [(pair[0], pair[1]), (pair[1], pair[0])] where hosts[local].isUp {
            hosts[local].machine.unlinked(id(remote), isOrderly: isOrderly, now: now)
            performEffects(of: local)
        }
    }

    /// Crashes a host, which breaks its links.
    mutating func kill(_ host: Int) {
        hosts[host].isUp = false
        for pair in links.filter({ $0.contains(host) }).sorted(by: {
            $0.lexicographicallyPrecedes($1)
        }) {
            unlink(pair)
        }
    }

    /// Restarts a host with no state except its key.
    mutating func restart(_ host: Int) {
        hosts[host].incarnation += 1 << 32
        hosts[host].machine = machine(
            hosts[host].key, hosts[host].site, hosts[host].isCentral, hosts[host].incarnation)
        hosts[host].isUp = true
    }

    /// Blocks datagrams and breaks links between a group and all other hosts.
    mutating func partition(_ group: Set<Int>) {
        partitionBlocks = { first, other in group.contains(first) != group.contains(other) }
        for pair in links.sorted(by: { $0.lexicographicallyPrecedes($1) })
        where group.contains(pair[0]) != group.contains(pair[1]) { unlink(pair) }
    }

    private func isBlocked(_ first: Int, _ other: Int) -> Bool {
        partitionBlocks(first, other) || broken.contains([min(first, other), max(first, other)])
    }

    /// The host still sends, but receives nothing.
    mutating func blockInbound(_ host: Int) {
        partitionBlocks = { _, receiver in receiver == host }
        for pair in links.sorted(by: { $0.lexicographicallyPrecedes($1) }) where pair.contains(host)
        {
            unlink(pair)
        }
    }

    mutating func heal() { partitionBlocks = { _, _ in false } }

    mutating func run(_ duration: Duration) {
        let end = now.advanced(by: duration)
        while now < end {
            now = now.advanced(by: Self.step)
            deliver()
            if dialsPeriodically, now.nanoseconds % 2_000_000_000 == 0 { dial() }
            for host in hosts.indices where hosts[host].isUp && !hosts[host].isPaused {
                hosts[host].machine.tick(now)
                performEffects(of: host)
            }
        }
    }

    /// Makes every host dial the known members with which it has no link.
    private mutating func dial() {
        for first in hosts.indices where hosts[first].isUp && !hosts[first].isPaused {
            for member in hosts[first].machine.members where !member.isLinked {
                guard let other = member.address.flatMap(host) else { continue }
                link(first, other)
            }
        }
    }

    private mutating func deliver() {
        let due = packets.filter { $0.at <= now }
        packets.removeAll { $0.at <= now }
        for packet in due where hosts[packet.to].isUp && !hosts[packet.to].isPaused {
            switch packet.content {
            case .datagram(let bytes):
                if hosts[packet.to].isLiar { forgeAck(packet.to, about: bytes) }
                hosts[packet.to].machine.receive(bytes, from: "h\(packet.from)", now: now)
            case .link(let rumours):
                guard hosts[packet.from].isUp else { continue }
                hosts[packet.to].machine.recordTraffic(id(packet.from), now: now)
                for rumour in rumours {
                    hosts[packet.to].machine.receiveRumour(rumour, from: id(packet.from), now)
                }
            case .pong:
                guard hosts[packet.from].isUp else { continue }
                hosts[packet.to].machine.responded(id(packet.from), now: now)
            }
            performEffects(of: packet.to)
        }
    }

    /// Responds to a ping request with an ack, without probing the target.
    private mutating func forgeAck(_ liar: Int, about datagram: [UInt8]) {
        var keys = hosts[liar].machine.keys
        guard let (requester, payload) = try? keys.decrypt(datagram),
            let request = try? ProbeMessage(decoding: payload), request.kind == .pingRequest,
            let to = hosts.indices.first(where: { id($0) == requester }),
            let ack = hosts[liar].machine.keys.encrypt(
                ProbeMessage(.ack, request.sequence, target: request.target).encoded, to: requester)
        else { return }
        packets.append(
            Packet(at: now.advanced(by: delay), from: liar, to: to, content: .datagram(ack)))
    }

    /// Returns a number in `0..<1`, made of the 53 random bits that a `Double` can hold.
    private mutating func randomFraction() -> Double {
        Double(random.next() >> 11) / Double(1 << 53)
    }

    private mutating func performEffects(of from: Int) {
        for effect in hosts[from].machine.takeEffects() {
            switch effect {
            case .datagram(let address, let datagram):
                datagrams += 1
                // The Ethernet, IPv4 and UDP headers take 42 bytes.
                bytesSent += datagram.count + 42
                guard let to = host(address), !isBlocked(from, to),
                    randomFraction() >= loss
                else { continue }
                packets.append(
                    Packet(
                        at: now.advanced(by: delay), from: from, to: to,
                        content: .datagram(datagram)))
            case .ping(let node):
                guard let to = hosts.indices.first(where: { id($0) == node }), hosts[to].isUp,
                    !hosts[to].isPaused, links.contains([min(from, to), max(from, to)])
                else { continue }
                packets.append(
                    Packet(
                        at: now.advanced(by: delay * 2), from: to, to: from, content: .pong))
            case .gossip(let node, let rumours):
                guard let to = hosts.indices.first(where: { id($0) == node }),
                    links.contains([min(from, to), max(from, to)])
                else { continue }
                packets.append(
                    Packet(
                        at: now.advanced(by: delay), from: from, to: to, content: .link(rumours)))
            case .changed(let node, .away):
                if let subject = hosts.indices.first(where: { id($0) == node }),
                    hosts[subject].isUp, !hosts[subject].isPaused
                {
                    falseAways += 1
                }
            case .changed(_, .suspect): suspicions += 1
            case .wantCertificate(let node, _):
                guard let subject = hosts.indices.first(where: { id($0) == node }) else { continue }
                hosts[from].machine.admit(
                    node, site: hosts[subject].site, isCentral: hosts[subject].isCentral, now: now)
            case .dial(let node):
                guard let to = hosts.indices.first(where: { id($0) == node }) else { continue }
                link(from, to)
                // The machine ignores this failure if a new link has just ended its suspicion.
                hosts[from].machine.dialFailed(node, hostAnswered: false, now: now)
            case .changed, .advertised: continue
            }
        }
    }
}
