// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshMembership
import MeshTesting
import Testing

/// Runs the SWIM membership protocol on numbered hosts in a simulated network. It must detect real
/// failures quickly, and not declare a running, reachable member `away` (SWIM's dead). A presence
/// is a member's signed statement of its own status; the tests forge one by signing it for another
/// mesh.
@Suite struct `Members of a site` {
    @Test(arguments: 0..<10)
    func `detect a crash within three seconds, and a restart within one`(seed: UInt64) {
        var site = VirtualSite(seed: seed)
        site.add(3)
        site.linkAll()
        site.run(.seconds(10))
        #expect(site.state(of: 2, at: 0) == .alive)
        site.kill(2)
        site.run(.seconds(3))
        #expect(site.state(of: 2, at: 0) == .away)
        #expect(site.state(of: 2, at: 1) == .away)
        #expect(site.state(of: 1, at: 0) == .alive)
        site.restart(2)
        site.link(0, 2)
        site.run(.seconds(1))
        #expect(site.state(of: 2, at: 0) == .alive)
        #expect(site.state(of: 2, at: 1) == .alive)
        #expect(site.falseAways == 0)
    }

    @Test func `declare no running member away at 30 percent packet loss`() {
        for seed in 0..<3 as Range<UInt64> {
            var site = VirtualSite(seed: seed)
            site.add(10)
            site.loss = 0.3
            site.linkAll()
            site.run(.seconds(300))
            #expect(site.falseAways == 0)
        }
    }

    @Test(.enabled(if: runsSlowTests))
    func `declare no running member away when they have only lossy datagrams and no links`() {
        for seed in 0..<3 as Range<UInt64> {
            var site = VirtualSite(seed: seed)
            site.add(6)
            site.linkAll()
            site.dialsPeriodically = false
            for pair in site.links.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
                site.unlink(pair)
            }
            site.loss = 0.35
            site.run(.seconds(1200))
            #expect(site.suspicions > 0)
            #expect(site.falseAways == 0)
        }
    }

    @Test func `detect a dead member even if a relay forges acks for it`() {
        for count in [3, 6] {
            var site = VirtualSite(seed: 6)
            site.add(count)
            site.hosts[1].isLiar = true
            site.linkAll()
            site.run(.seconds(10))
            site.kill(2)
            site.run(.seconds(30))
            #expect(site.state(of: 2, at: 0) == .away)
            #expect(site.hosts[0].machine.counters[.ackUnproved] > 0)
        }
    }

    @Test func `keep a member alive that they can reach only through relays`() {
        var site = VirtualSite(seed: 7)
        site.add(5)
        site.linkAll()
        site.run(.seconds(10))
        site.broken = [[0, 2]]
        site.unlink([0, 2])
        site.run(.seconds(600))
        // A relayed ack may be too late for one probe, which causes a brief suspicion.
        #expect(site.falseAways == 0 && site.suspicions < 10)
        #expect(site.state(of: 2, at: 0) == .alive && site.state(of: 0, at: 2) == .alive)
        // Relayed acks are trusted for 10 s, after which the member is challenged to prove that it
        // is alive. That makes at most about 60 challenges in 600 s.
        let challenges = site.hosts[0].machine.counters[.challenged]
        #expect((30...61).contains(challenges), "\(challenges)")
    }

    @Test(.enabled(if: runsSlowTests))
    func `converge after a long network partition, even if they started partitioned`() {
        var site = VirtualSite(seed: 1)
        site.add(6)
        site.partition([0, 1, 2])
        site.linkAll()
        site.run(.seconds(60))
        #expect(site.state(of: 4, at: 0) == nil)
        site.heal()
        site.link(0, 4)
        site.run(.seconds(5))
        for observer in 0..<6 {
            for other in 0..<6 where observer != other {
                #expect(site.state(of: other, at: observer) == .alive)
            }
        }
        site.partition([0, 1, 2])
        site.run(.seconds(3600))
        #expect(site.state(of: 4, at: 0) == .away)
        site.heal()
        // Away members are probed indefinitely, so no link is needed to find them.
        site.run(.seconds(90))
        for observer in 0..<6 {
            for other in 0..<6 where observer != other {
                #expect(site.state(of: other, at: observer) == .alive)
            }
        }
    }

    @Test func `are not declared away by a member that was paused for a minute`() {
        var site = VirtualSite(seed: 2)
        site.add(5)
        site.linkAll()
        site.run(.seconds(10))
        site.hosts[3].isPaused = true
        site.run(.seconds(60))
        #expect(site.state(of: 3, at: 0) == .away)
        site.hosts[3].isPaused = false
        site.run(.seconds(70))
        #expect(site.falseAways == 0)
        #expect(site.state(of: 3, at: 0) == .alive)
        #expect(site.hosts[3].machine.counters[.paused] == 1)
    }

    @Test func `stay alive despite a flood of false accusations`() {
        var site = VirtualSite(seed: 4)
        site.add(5)
        site.linkAll()
        site.run(.seconds(5))
        // Member 4 repeatedly reports the others as away, in the names of several accusers.
        for round in 0..<200 {
            for victim in 0..<4 {
                guard let version = site.hosts[0].machine.member(site.id(victim))?.presence?.version
                else { continue }
                for accuser in 0..<5 where accuser != victim {
                    let rumour = Rumour.away(
                        site.id(victim).short, version, by: site.id(accuser).short)
                    for host in 0..<4 {
                        site.hosts[host].machine.receiveRumour(rumour, from: site.id(4), site.now)
                    }
                }
            }
            site.run(.milliseconds(round < 50 ? 100 : 500))
        }
        #expect(site.falseAways == 0)
        site.run(.seconds(15))
        for observer in 0..<4 {
            for other in 0..<4 where observer != other {
                #expect(site.state(of: other, at: observer) == .alive)
            }
        }
    }

    @Test(arguments: [Presence.Status.left, .stopped])
    func `reject a forged presence that repeats the known version`(status: Presence.Status) {
        var site = VirtualSite(seed: 5)
        site.add(3)
        site.linkAll()
        site.run(.seconds(3))
        let forged = Presence(
            key: site.hosts[2].key, mesh: TestMesh.bytes(1, 1),
            version: site.hosts[2].machine.presence.version, status: status, wan: .untried,
            priority: 0, port: 1)
        site.hosts[0].machine.receiveRumour(
            .presence(forged, address: nil), from: site.id(1), site.now)
        #expect(site.state(of: 2, at: 0) == .alive)
        #expect(site.hosts[0].machine.counters[.presenceForged] == 1)
    }

    @Test func `accept only a validly signed presence, even at the highest version`() throws {
        var site = VirtualSite(seed: 5)
        site.add(3)
        site.linkAll()
        site.run(.seconds(3))
        let highestVersion = Presence.Version(incarnation: .max, counter: .max)
        let forged = Presence(
            key: site.hosts[2].key, mesh: TestMesh.bytes(1, 1), version: highestVersion,
            status: .left,
            wan: .untried, priority: 0, port: 1)
        site.hosts[0].machine.receiveRumour(
            .presence(forged, address: nil), from: site.id(2), site.now)
        #expect(site.state(of: 2, at: 0) == .alive)
        #expect(site.hosts[0].machine.counters[.presenceForged] == 1)
        let authenticPresence = Presence(
            key: site.hosts[1].key, mesh: TestMesh.bytes(9, 9), version: highestVersion,
            status: .left,
            wan: .untried, priority: 0, port: 1)
        site.hosts[0].machine.receiveRumour(
            .presence(authenticPresence, address: nil), from: site.id(2), site.now)
        #expect(site.state(of: 1, at: 0) == .left)
        // An accusation of a version that the member never announced is ignored.
        let accusation = Rumour.suspect(site.id(0).short, highestVersion, by: site.id(2).short)
        site.hosts[0].machine.receiveRumour(accusation, from: site.id(2), site.now)
        #expect(site.hosts[0].machine.counters[.accusedOfThePast] == 1)
    }

    @Test func `are visible to the centre but not to other sites`() {
        var site = VirtualSite(seed: 6)
        site.add(1, site: "hq", isCentral: true)
        site.add(3, site: "s1")
        site.add(2, site: "s2")
        site.dialsPeriodically = false
        for pair in [[1, 2], [1, 3], [2, 3], [4, 5], [0, 1], [0, 4]] { site.link(pair[0], pair[1]) }
        site.run(.seconds(5))
        // The centre is linked with one server of each site, and knows of all.
        for other in 1...5 { #expect(site.state(of: other, at: 0) == .alive) }
        #expect(site.state(of: 0, at: 3) == .alive)
        #expect(site.state(of: 4, at: 1) == nil && site.state(of: 1, at: 4) == nil)
        site.kill(3)
        site.run(.seconds(4))
        #expect(site.state(of: 3, at: 0) == .away)
        #expect(site.state(of: 2, at: 0) == .alive)
        // When the site's only WAN link ends, its members and the centre see each other as away.
        site.unlink([0, 1])
        site.run(.seconds(1))
        #expect(site.state(of: 1, at: 0) == .away && site.state(of: 2, at: 0) == .away)
        #expect(site.state(of: 0, at: 2) == .away)
        #expect(site.state(of: 5, at: 0) == .alive)
    }

    @Test(arguments: [false, true])
    func `do not keep a failed server alive for each other`(areShards: Bool) {
        var site = VirtualSite(seed: 6)
        site.add(1, site: "hq", isCentral: true)
        site.add(1, site: "one", isCentral: areShards)
        site.add(1, site: "two", isCentral: areShards)
        site.dialsPeriodically = false
        for pair in [[0, 1], [0, 2], [1, 2]] {
            site.link(pair[0], pair[1])
            site.run(.seconds(1))
        }
        #expect(site.state(of: 0, at: 1) == .alive && site.state(of: 0, at: 2) == .alive)
        site.kill(0)
        site.run(.seconds(1))
        #expect(site.state(of: 0, at: 1) == .away && site.state(of: 0, at: 2) == .away)
    }

    @Test func `track the centre through successive gateways in a large site`() {
        var site = VirtualSite(seed: 11)
        site.dialsPeriodically = false
        site.add(1, site: "hq", isCentral: true)
        site.add(14, site: "s1")
        // The members form a ring, so most learn of the centre only through their neighbours.
        for host in 1..<14 { site.link(host, host + 1) }
        site.link(14, 1)
        site.link(0, 1)
        site.run(.seconds(5))
        func seen(_ state: Member.State) -> Int {
            (1...14).count { site.hosts[$0].isUp && site.state(of: 0, at: $0) == state }
        }
        #expect(seen(.alive) == 14)
        // A second gateway links before the first unlinks, and later loses its link too.
        site.link(0, 7)
        site.run(.seconds(2))
        site.unlink([0, 1])
        site.run(.seconds(2))
        #expect(seen(.alive) == 14)
        site.unlink([0, 7])
        site.run(.seconds(2))
        #expect(seen(.away) == 14)
        site.link(0, 4)
        site.run(.seconds(2))
        #expect(seen(.alive) == 14)
        // A vouch is a gateway's signed statement of whether it reaches a member of another site.
        // It cannot be forged, and a dead gateway's vouches expire at the 13 surviving members.
        let forger = site.hosts[5]
        let forged = Vouch(
            key: forger.key, mesh: TestMesh.bytes(1, 1),
            version: .init(incarnation: .max, counter: 1), subject: site.id(0), .unreachable)
        site.hosts[6].machine.receiveRumour(.vouch(forged), from: site.id(5), site.now)
        #expect(site.hosts[6].machine.counters[.vouchForged] == 1)
        site.kill(4)
        site.run(.seconds(60))
        #expect(seen(.away) == 13)
    }

    @Test func `each send datagrams at a rate independent of the site's size`() {
        var rates: [Double] = []
        for count in [5, 20, 40] {
            var site = VirtualSite(seed: 3)
            site.add(count)
            site.linkAll()
            site.run(.seconds(20))
            site.datagrams = 0
            site.run(.seconds(30))
            rates.append(Double(site.datagrams) / 30 / Double(count))
        }
        // On average, a member sends one ping and one ack each second.
        #expect(rates.allSatisfy { $0 < 2.2 }, "\(rates)")
    }
}

@Suite struct `The gateway of a site` {
    private func gateways(_ site: VirtualSite) -> Set<NodeID> {
        Set(site.hosts.filter(\.isUp).map(\.machine.gateway))
    }

    @Test func `is agreed by all members, and replaced if it dies or loses its uplink`() {
        for seed in 0..<5 as Range<UInt64> {
            var site = VirtualSite(seed: seed)
            site.add(4)
            site.linkAll()
            site.run(.seconds(2))
            #expect(gateways(site).count == 1)
            guard
                let first = site.hosts.indices.first(where: { site.id($0) == gateways(site).first })
            else { return }
            // Its uplink fails. Another member takes over, and stays gateway after the repair.
            site.hosts[first].machine.declare(wan: .broken)
            site.run(.seconds(1))
            #expect(gateways(site).count == 1 && !gateways(site).contains(site.id(first)))
            guard
                let second = site.hosts.indices.first(where: { site.id($0) == gateways(site).first }
                )
            else { return }
            site.hosts[second].machine.declare(wan: .linked)
            site.hosts[first].machine.declare(wan: .untried)
            site.run(.seconds(1))
            #expect(gateways(site) == [site.id(second)])
            #expect(site.hosts[first].machine.hasOtherGateway)
            #expect(!site.hosts[second].machine.hasOtherGateway)
            site.kill(second)
            site.run(.seconds(1))
            #expect(gateways(site).count == 1 && !gateways(site).contains(site.id(second)))
        }
    }

    @Test func `is elected on each side of a network partition, and converges afterwards`() {
        var site = VirtualSite(seed: 9)
        site.add(6)
        site.linkAll()
        site.run(.seconds(2))
        site.partition([0, 1, 2])
        site.run(.seconds(20))
        #expect(gateways(site).count == 2)
        site.heal()
        site.run(.seconds(70))
        #expect(gateways(site).count == 1)
    }
}

@Suite struct `A datagram` {
    private struct Pair {
        var sender = DatagramKeys()
        var receiver = DatagramKeys()
        let senderID: NodeID = TestMesh.bytes(1, 1)
        let receiverID: NodeID = TestMesh.bytes(2, 2)

        init() {
            sender.setSendKey(for: receiverID, using: TestMesh.bytes(3, 3))
            receiver.addReceiveKey(for: senderID, using: TestMesh.bytes(3, 3))
        }
    }

    @Test func `is accepted only once, in any order within the replay window`() throws {
        var pair = Pair()
        var encrypted: [[UInt8]] = []
        for index in 0..<100 as Range<UInt8> {
            let datagram = pair.sender.encrypt([index], to: pair.receiverID)
            encrypted.append(try #require(datagram))
        }
        for index in [5, 3, 4, 70, 69, 99, 36] as [Int] {
            let (sender, payload) = try pair.receiver.decrypt(encrypted[index])
            #expect(sender == pair.senderID && payload == [UInt8(index)])
        }
        // The window covers the last 64 datagrams, 36 to 99. So 35 and 0 are refused as too old.
        for index in [5, 99, 36, 35, 0] as [Int] {
            #expect(throws: DatagramKeys.Refusal.replayed) {
                try pair.receiver.decrypt(encrypted[index])
            }
        }
    }

    @Test func `is dropped if it is modified, truncated or extended`() throws {
        var pair = Pair()
        let datagram = pair.sender.encrypt([1, 2, 3], to: pair.receiverID)
        let encrypted = try #require(datagram)
        for index in encrypted.indices {
            var changed = encrypted
            changed[index] ^= 1
            #expect(throws: DatagramKeys.Refusal.self) { try pair.receiver.decrypt(changed) }
            #expect(throws: DatagramKeys.Refusal.self) {
                try pair.receiver.decrypt(Array(encrypted.prefix(index)))
            }
        }
        #expect(throws: DatagramKeys.Refusal.self) { try pair.receiver.decrypt(encrypted + [0]) }
        #expect(throws: DatagramKeys.Refusal.malformed) {
            try pair.receiver.decrypt([UInt8](repeating: 1, count: 1201))
        }
        var keyless = DatagramKeys()
        #expect(throws: DatagramKeys.Refusal.unknownKey) { try keyless.decrypt(encrypted) }
    }

    @Test
    func `is refused with too many rumours, and has rumours of unknown kinds skipped`()
        throws
    {
        // This is a ping's header. A count follows, and then each rumour's tag, length and body.
        // The tag 99 is unknown, and 2 is an accusation, for which three bytes are too short.
        let head: [UInt8] = [1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]
        #expect(throws: WireError.tooLong("rumours", 65, limit: 64)) {
            try ProbeMessage(decoding: head + [65])
        }
        let skipped = try ProbeMessage(decoding: head + [1, 99, 3, 7, 7, 7])
        #expect(skipped.rumours.isEmpty)
        #expect(throws: WireError.self) { try ProbeMessage(decoding: head + [1, 2, 3, 7, 7, 7]) }
    }

    @Test func `round-trips through its encoding`() throws {
        let key = TestMesh.key(4, 4)
        let presence = Presence(
            key: key, mesh: TestMesh.bytes(9, 9), version: .init(incarnation: 7, counter: 8),
            status: .stopped, wan: .linked, priority: 3, port: 7374)
        let message = ProbeMessage(
            .pingRequest, 77, target: 0x0102_0304_0506_0708,
            rumours: [
                .presence(presence, address: "10.0.0.1:7374"),
                .suspect(1, .init(incarnation: 2, counter: 3), by: 4),
                .away(5, .init(incarnation: 6, counter: .max), by: 8),
                .vouch(
                    Vouch(
                        key: key, mesh: TestMesh.bytes(9, 9),
                        version: .init(incarnation: 9, counter: 1), subject: TestMesh.bytes(5, 5),
                        .unreachable)),
            ])
        #expect(try ProbeMessage(decoding: message.encoded) == message)
        #expect(presence.isAuthentic(in: TestMesh.bytes(9, 9)))
        #expect(!presence.isAuthentic(in: TestMesh.bytes(9, 8)))
        for count in 0..<message.encoded.count {
            #expect(throws: WireError.self) {
                try ProbeMessage(decoding: Array(message.encoded.prefix(count)))
            }
        }
    }
}
