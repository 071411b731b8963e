// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
@testable import MeshMembership
import MeshTesting
import Testing

private let tuning = MembershipTuning()

private func at(_ seconds: Double) -> Instant {
    Instant(nanoseconds: Int64(seconds * 1_000_000_000))
}

private func node(_ number: UInt8) -> NodeID { TestMesh.bytes(number, 0) }

private func key(_ number: UInt8) -> SigningKey { SigningKey(seed: Blake2b.hash([number]).bytes) }

private let mesh: MeshID = TestMesh.bytes(9, 9)

@Suite struct `A suspicion` {
    private func lasting(_ accusers: [ShortID], witnesses: Int) -> Duration {
        var suspicion = Suspicion()
        for accuser in accusers { _ = suspicion.accuse(by: accuser, tuning) }
        return suspicion.timeout(scale: 1, witnesses: witnesses, tuning)
    }

    @Test func `lasts the less the more accuse, and no less than its shortest`() {
        let alone = lasting([1], witnesses: 8)
        #expect(alone == tuning.suspicion * tuning.suspicionFactor)
        let shared = lasting([1, 2], witnesses: 8)
        #expect(shared < alone)
        #expect(lasting([1, 2, 3, 4], witnesses: 8) == tuning.suspicion)
        #expect(lasting([1, 2, 3, 4, 5, 6, 7], witnesses: 8) == tuning.suspicion)
        // Where nobody else could accuse there is nothing to wait for.
        #expect(lasting([1], witnesses: 0) == tuning.suspicion)
    }

    @Test func `counts an accuser once, and forgets all who were wrong`() {
        var suspicion = Suspicion()
        let (isFirst, isSecond) = (
            suspicion.accuse(by: 5, tuning), suspicion.accuse(by: 5, tuning)
        )
        #expect(isFirst && !isSecond)
        suspicion.clearAccusers()
        #expect(suspicion.isNews(5, tuning))
    }

    @Test func `does not run out while this process stood still`() {
        var suspicion = Suspicion()
        suspicion.begin(at(0))
        #expect(suspicion.hasExpired(at(10), timeout: .seconds(10)))
        suspicion.shift(by: .seconds(8))
        #expect(!suspicion.hasExpired(at(17), timeout: .seconds(10)))
        #expect(suspicion.hasExpired(at(18), timeout: .seconds(10)))
    }

    @Test func `takes a dial of which nothing is heard for one in vain`() {
        var suspicion = Suspicion()
        #expect(suspicion.dial(at(0), tuning) == .none)
        suspicion.beginDial(at(0))
        #expect(suspicion.dial(at(5), tuning) == .pending)
        #expect(suspicion.dial(at(11), tuning) == .timedOut)
        let (wasUnderWay, isUnderWay) = (suspicion.endDial(), suspicion.endDial())
        #expect(wasUnderWay && !isUnderWay)
    }
}

@Suite struct `A liveness proof` {
    @Test func `is demanded once after indirect acks, and expires if it does not come`() {
        var proof = LivenessProof()
        #expect(proof.trust(at(0), tuning) == .expired)
        proof.record(at(0))
        #expect(proof.trust(at(9), tuning) == .valid)
        #expect(proof.trust(at(11), tuning) == .needsChallenge)
        proof.recordChallenge(at(11))
        #expect(proof.trust(at(13), tuning) == .valid)
        #expect(proof.trust(at(15), tuning) == .expired)
        proof.record(at(15))
        #expect(proof.trust(at(16), tuning) == .valid)
    }
}

@Suite struct `Pending probes` {
    private func asked(_ purpose: PendingProbes.Purpose = .routine) -> PendingProbes {
        var probes = PendingProbes()
        _ = probes.makeRoom(for: node(1), purpose)
        probes.start(
            7, node(1), purpose: purpose, timeout: .milliseconds(500), isDirect: true, now: at(0))
        return probes
    }

    @Test func `are one a member, of which only an urgent one takes the place of another`() {
        var probes = asked()
        let hasRoom = [node(1), node(2)].map { probes.makeRoom(for: $0, .routine) }
        #expect(hasRoom == [false, true])
        let isUrgent = probes.makeRoom(for: node(1), .urgent)
        #expect(isUrgent && probes.sequences.isEmpty)
        var urgent = asked(.urgent)
        let isUrgentTwice = urgent.makeRoom(for: node(1), .urgent)
        #expect(!isUrgentTwice)
    }

    @Test func `go to others after a timeout, once, and fail after another`() {
        var probes = asked()
        guard case .waiting = probes.advance(7, at(0.4)) else {
            Issue.record("too early")
            return
        }
        guard case .needsRelays = probes.advance(7, at(0.5)) else {
            Issue.record("nobody else was asked")
            return
        }
        probes.setRelays([node(2), node(3)], of: 7)
        guard case .waiting = probes.advance(7, at(0.9)) else {
            Issue.record("twice")
            return
        }
        // A datagram may come twice.
        for _ in 0..<2 { probes.recordNack(7, from: node(2)) }
        probes.recordNack(7, from: node(4))
        guard case .failed(let probe) = probes.advance(7, at(1)) else {
            Issue.record("did not fail")
            return
        }
        // The other one did not even say that it had no answer.
        #expect(probe.missedNacks == 1)
        #expect(probes.sequences.isEmpty)
    }

    @Test func `are answered by those alone who were asked`() {
        var probes = asked()
        #expect(probes.target(of: 7, acknowledgedBy: node(2)) == nil)
        _ = probes.advance(7, at(0.5))
        probes.setRelays([node(2)], of: 7)
        #expect(probes.target(of: 7, acknowledgedBy: node(2)) == node(1))
        #expect(probes.target(of: 7, acknowledgedBy: node(1)) == node(1))
        #expect(probes.target(of: 8, acknowledgedBy: node(1)) == nil)
    }

    @Test func `to a member that is away are not passed on`() {
        var probes = asked(.recovery)
        guard case .waiting = probes.advance(7, at(0.6)) else {
            Issue.record("passed on")
            return
        }
    }

    @Test func `on behalf of others are refused once and answered by their target alone`() {
        var requests = RelayedProbes(capacity: 1)
        requests.start(7, node(1), for: node(2), under: 40, tuning: tuning, now: at(0))
        #expect(requests.isFull)
        let astray = requests.acknowledge(7, by: node(3))
        #expect(astray == nil)
        let refused = [0.1, 0.2, 0.3].map { requests.tick(at($0)).map(\.sequence) }
        #expect(refused == [[], [40], []])
        let answered = requests.acknowledge(7, by: node(1))
        #expect(answered?.requester == node(2))
        #expect(!requests.isFull)
    }
}

@Suite struct `The order in which members are asked` {
    @Test func `gives each its turn before any has a second`() {
        var (order, entropy) = (ProbeOrder(), SeededGenerator(seed: 4))
        let none = order.next()
        #expect(none == nil)
        let all = (1...9).map { node($0) }
        for _ in 0..<3 {
            order.startRound(all, &entropy)
            var seen: [NodeID] = []
            while let next = order.next() { seen.append(next) }
            #expect(seen.sorted() == all.sorted())
        }
    }

    @Test func `tries one that is away ever more seldom, and for ever`() {
        var entropy = SeededGenerator(seed: 4)
        var retry = AwayRetry(at(0))
        #expect(retry.isDue(at(0)))
        retry.begin(at(0), tuning)
        #expect(!retry.isDue(at(1.9)) && retry.isDue(at(2)))
        for _ in 0..<100 { retry.advance(at(0), tuning, entropy: &entropy) }
        #expect(!retry.isDue(at(40)))
        #expect(retry.isDue(at(80)))
    }
}

@Suite struct `What a member tells` {
    private func rumour(_ number: UInt64) -> Rumour {
        .away(number, .init(incarnation: 1, counter: 1), by: 1)
    }

    @Test func `goes to those first whom it was told least, and so many times`() {
        var queue = PiggybackQueue(capacity: 2)
        let added = [1, 2, 3].map { queue.add(rumour($0)) }
        #expect(added == [true, true, false])
        queue.recordSent(1, limit: 2)
        #expect(queue.leastSentFirst.map(\.subject) == [2, 1])
        queue.recordSent(1, limit: 2)
        #expect(queue.leastSentFirst.map(\.subject) == [2])
        // Newer words about the same are told anew, whatever room there is.
        let isAddedAnew = queue.add(rumour(2))
        #expect(isAddedAnew)
        queue.remove(2)
        #expect(queue.leastSentFirst.isEmpty)
    }

    @Test func `before its subject is known waits, the newest of each, within a limit`() {
        var few = MembershipTuning()
        few.vouchesWaiting = 2
        var deferred = DeferredGossip(few)
        func vouch(_ voucher: UInt8, for subject: UInt8, _ counter: UInt64 = 1) -> Vouch {
            Vouch(
                key: key(voucher), mesh: mesh, version: .init(incarnation: 1, counter: counter),
                subject: node(subject), .there)
        }
        let vouches = [
            vouch(1, for: 9), vouch(2, for: 9, 2), vouch(2, for: 9), vouch(3, for: 9),
        ]
        let hadRoom = vouches.map { deferred.add($0, from: node(5)) }
        #expect(hadRoom == [true, true, true, false])
        let (taken, left) = (deferred.take(node(9)).vouches, deferred.take(node(9)).vouches)
        #expect(taken.map(\.vouch.node) == [key(2), key(3)].map(\.publicKey.node))
        #expect(taken.map(\.vouch.version.counter) == [2, 1])
        #expect(left.isEmpty)
    }

    @Test func `of a copy of a linked member reach the member, which goes on from there`() {
        func machine(_ number: UInt8) -> Membership {
            Membership(
                .init(key: key(number), mesh: mesh, site: "s1", isCentral: false),
                incarnation: Incarnation(1), port: 7374, seed: 1, now: at(0))
        }
        var (asked, original) = (machine(1), machine(2))
        let (own, third) = (key(2).publicKey.node, key(3).publicKey.node)
        for node in [own, third] {
            asked.admit(node, site: "s1", isCentral: false, now: at(0))
            asked.linked(node, host: nil, now: at(0))
        }
        asked.hear(.presence(original.presence, address: nil), from: own, at(0))
        _ = asked.takeEffects()
        let copy = Presence(
            key: key(2), mesh: mesh, version: .init(incarnation: 5, counter: 3), status: .alive,
            wan: .untried, priority: 0, port: 7374)
        asked.hear(.presence(copy, address: nil), from: third, at(1))
        let told = asked.takeEffects().flatMap { effect -> [Rumour] in
            if case .tell(own, let rumours) = effect { rumours } else { [] }
        }
        #expect(told == [.presence(copy, address: nil)])
        for rumour in told { original.hear(rumour, from: key(1).publicKey.node, at(1)) }
        #expect(original.presence.version > copy.version)
    }

    @Test func `that a node is there is kept from each teller until it is known or taken back`() {
        var few = MembershipTuning()
        few.rumoursWaiting = 3
        var deferred = DeferredGossip(few)
        let subject = key(9).publicKey.node
        let presence = Presence(
            key: key(9), mesh: mesh, version: .init(incarnation: 1, counter: 1), status: .alive,
            wan: .untried, priority: 0, port: 1)
        let hadRoom = [1, 2, 2, 3].map { deferred.add(presence, at: nil, from: node($0)) }
        #expect(hadRoom == [true, true, true, true])
        // A fourth has no room before one is taken back.
        let isFull = !deferred.add(presence, at: nil, from: node(4))
        deferred.retract(subject.short, from: node(2))
        let hasRoom = deferred.add(presence, at: nil, from: node(4))
        #expect(isFull && hasRoom)
        let (taken, left) = (deferred.take(subject).presences, deferred.take(subject).presences)
        #expect(taken.map(\.sender) == [1, 3, 4].map(node))
        #expect(left.isEmpty)
    }

    @Test func `of a far member counts though it came before the far member was known`() {
        let own = key(1)
        var member = Membership(
            .init(key: own, mesh: mesh, site: "s1", isCentral: false),
            incarnation: Incarnation(1), port: 7374, seed: 1, now: at(0))
        let (neighbour, far) = (key(2), key(3))
        member.admit(neighbour.publicKey.node, site: "s1", isCentral: false, now: at(0))
        member.linked(neighbour.publicKey.node, host: nil, now: at(0))
        let vouch = Vouch(
            key: neighbour, mesh: mesh, version: .init(incarnation: 1, counter: 1),
            subject: far.publicKey.node, .there)
        _ = member.takeEffects()
        member.hear(.vouch(vouch), from: neighbour.publicKey.node, at(1))
        // Its own words may be old news to all, so that nobody tells them again.
        let wanted = member.takeEffects().contains { effect in
            guard case .wantCertificate(let node, let teller) = effect else { return false }
            return node == far.publicKey.node && teller == neighbour.publicKey.node
        }
        #expect(wanted)
        member.admit(far.publicKey.node, site: "s2", isCentral: false, now: at(2))
        #expect(member.member(far.publicKey.node)?.state == .alive)
    }

    @Test func `of a far member that falls silent puts it in doubt until somebody hears it`() {
        func id(_ number: UInt8) -> NodeID { key(number).publicKey.node }
        func machine(_ number: UInt8) -> Membership {
            var member = Membership(
                .init(key: key(number), mesh: mesh, site: "s1", isCentral: false),
                incarnation: Incarnation(1), port: 7374, seed: 1, now: at(0))
            for other in 1...3 as ClosedRange<UInt8> where other != number {
                member.admit(id(other), site: "s1", isCentral: false, now: at(0))
                member.linked(id(other), host: nil, now: at(0))
            }
            member.admit(id(9), site: "hq", isCentral: true, now: at(0))
            return member
        }
        let centre = Presence(
            key: key(9), mesh: mesh, version: .init(incarnation: 1, counter: 1), status: .alive,
            wan: .untried, priority: 0, port: 7374)
        var (gateway, other, third) = (machine(1), machine(2), machine(3))
        func pass(_ teller: inout Membership, _ number: UInt8) {
            for case .tell(let peer, let rumours) in teller.takeEffects() where peer == id(3) {
                for rumour in rumours { third.hear(rumour, from: id(number), at(1)) }
            }
        }
        gateway.linked(id(9), host: "hq", now: at(1))
        gateway.hear(.presence(centre, address: nil), from: id(9), at(1))
        pass(&gateway, 1)
        #expect(third.member(id(9))?.state == .alive && third.member(id(9))?.isDoubtful == false)
        gateway.note(id(9), isSilent: true, now: at(2))
        pass(&gateway, 1)
        #expect(third.member(id(9))?.state == .alive && third.member(id(9))?.isDoubtful == true)
        // Another server of the site is linked with it too, and hears it.
        other.linked(id(9), host: "hq", now: at(3))
        other.hear(.presence(centre, address: nil), from: id(9), at(3))
        pass(&other, 2)
        #expect(third.member(id(9))?.isDoubtful == false)
    }
}

@Suite struct `A neighbour that others alone tell of` {
    @Test func `is taken for away, and for no gateway, where nothing is ever heard of it`() {
        var member = Membership(
            .init(key: key(1), mesh: mesh, site: "s1", isCentral: false),
            incarnation: Incarnation(1), port: 7374, seed: 1, now: at(0))
        let (centre, ghost) = (key(2), key(3))
        member.admit(centre.publicKey.node, site: "hq", isCentral: true, now: at(0))
        member.linked(centre.publicKey.node, host: "hq", now: at(0))
        // It was switched off for good; the centre still has its last words.
        let words = Presence(
            key: ghost, mesh: mesh, version: .init(incarnation: 1, counter: 1), status: .alive,
            wan: .linked, priority: 255, port: 7374)
        member.hear(.presence(words, address: nil), from: centre.publicKey.node, at(0))
        member.admit(ghost.publicKey.node, site: "s1", isCentral: false, now: at(0))
        #expect(member.gateway == ghost.publicKey.node)
        for tick in 1...300 {
            let now = at(Double(tick) / 5)
            member.heard(centre.publicKey.node, now: now)
            member.tick(now)
            for case .reach(let node) in member.takeEffects() {
                member.unreachable(node, isHostThere: false, now: now)
            }
        }
        #expect(member.member(ghost.publicKey.node)?.state == .away)
        #expect(member.gateway == key(1).publicKey.node)
    }
}

@Suite struct `A member that is slow` {
    @Test func `is patient with others until it does well again`() {
        var health = LocalHealth(scoreMax: 3)
        #expect(health.scaled(.seconds(1)) == .seconds(1))
        health.setWorst()
        #expect(health.scaled(.seconds(1)) == .seconds(4))
        health.adjust(by: 5)
        #expect(health.score == 3)
        for _ in 0..<9 { health.adjust(by: -1) }
        #expect(health.score == 0)
    }
}
