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

/// The suites in this file test the small state machines of SWIM and Lifeguard, without a network.
/// A *presence* is a node's signed statement that it is alive, a *vouch* states that its signer
/// reaches a node of another site, and `away` is SWIM's dead.
@Suite struct `A suspicion` {
    /// `witnesses` is the number of members that could confirm the suspicion.
    private func timeout(_ accusers: [ShortID], witnesses: Int) -> Duration {
        var suspicion = Suspicion()
        for accuser in accusers { _ = suspicion.accuse(by: accuser, tuning) }
        return suspicion.timeout(scale: 1, witnesses: witnesses, tuning)
    }

    @Test func `times out sooner with more accusers, down to a minimum`() {
        let oneAccuserTimeout = timeout([1], witnesses: 8)
        #expect(oneAccuserTimeout == tuning.suspicion * tuning.suspicionFactor)
        let twoAccuserTimeout = timeout([1, 2], witnesses: 8)
        #expect(twoAccuserTimeout < oneAccuserTimeout)
        #expect(timeout([1, 2, 3, 4], witnesses: 8) == tuning.suspicion)
        #expect(timeout([1, 2, 3, 4, 5, 6, 7], witnesses: 8) == tuning.suspicion)
        // Without other members there are no confirmations to wait for.
        #expect(timeout([1], witnesses: 0) == tuning.suspicion)
    }

    @Test func `counts each accuser once, until the accusers are cleared`() {
        var suspicion = Suspicion()
        let (isFirstCounted, isRepeatCounted) = (
            suspicion.accuse(by: 5, tuning), suspicion.accuse(by: 5, tuning)
        )
        #expect(isFirstCounted && !isRepeatCounted)
        suspicion.clearAccusers()
        #expect(suspicion.isNews(5, tuning))
    }

    @Test func `does not count the time for which this process was paused`() {
        var suspicion = Suspicion()
        suspicion.begin(at(0))
        #expect(suspicion.hasExpired(at(10), timeout: .seconds(10)))
        suspicion.shift(by: .seconds(8))
        #expect(!suspicion.hasExpired(at(17), timeout: .seconds(10)))
        #expect(suspicion.hasExpired(at(18), timeout: .seconds(10)))
    }

    @Test func `times out a dial that reports no result`() {
        var suspicion = Suspicion()
        #expect(suspicion.dial(at(0), tuning) == .none)
        suspicion.beginDial(at(0))
        // The dial timeout is 10 s.
        #expect(suspicion.dial(at(5), tuning) == .pending)
        #expect(suspicion.dial(at(11), tuning) == .timedOut)
        let (wasUnderWay, isUnderWay) = (suspicion.endDial(), suspicion.endDial())
        #expect(wasUnderWay && !isUnderWay)
    }
}

@Suite struct `A liveness proof` {
    @Test func `is demanded once after indirect acks, and expires if it does not come`() {
        // Acks that come through relays are trusted for 10 s after the last proof. The member is
        // then challenged, and has 3 s to send a new presence.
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
    /// Returns one pending probe of node 1, with sequence number 7 and a timeout of 0.5 s.
    private func started(_ purpose: PendingProbes.Purpose = .routine) -> PendingProbes {
        var probes = PendingProbes()
        _ = probes.reserve(for: node(1), purpose)
        probes.start(
            7, node(1), purpose: purpose, timeout: .milliseconds(500), isDirect: true, now: at(0))
        return probes
    }

    @Test func `are limited to one per member, and only an urgent one replaces another`() {
        var probes = started()
        let isAccepted = [node(1), node(2)].map { probes.reserve(for: $0, .routine) }
        #expect(isAccepted == [false, true])
        let replacesRoutine = probes.reserve(for: node(1), .urgent)
        #expect(replacesRoutine && probes.sequences.isEmpty)
        var urgentProbes = started(.urgent)
        let replacesUrgent = urgentProbes.reserve(for: node(1), .urgent)
        #expect(!replacesUrgent)
    }

    @Test func `go through relays after one timeout, and fail after a second`() {
        var probes = started()
        guard case .waiting = probes.advance(7, at(0.4)) else {
            Issue.record("the direct phase ended too early")
            return
        }
        guard case .needsRelays = probes.advance(7, at(0.5)) else {
            Issue.record("no relays were requested")
            return
        }
        probes.setRelays([node(2), node(3)], of: 7)
        guard case .waiting = probes.advance(7, at(0.9)) else {
            Issue.record("relays were requested twice")
            return
        }
        // A datagram may be duplicated.
        for _ in 0..<2 { probes.recordNack(7, from: node(2)) }
        probes.recordNack(7, from: node(4))
        guard case .failed(let probe) = probes.advance(7, at(1)) else {
            Issue.record("the probe did not fail")
            return
        }
        // Relay 3 sent no nack.
        #expect(probe.missedNacks == 1)
        #expect(probes.sequences.isEmpty)
    }

    @Test func `accept acks only from the target and the chosen relays`() {
        var probes = started()
        #expect(probes.target(of: 7, acknowledgedBy: node(2)) == nil)
        _ = probes.advance(7, at(0.5))
        probes.setRelays([node(2)], of: 7)
        #expect(probes.target(of: 7, acknowledgedBy: node(2)) == node(1))
        #expect(probes.target(of: 7, acknowledgedBy: node(1)) == node(1))
        #expect(probes.target(of: 8, acknowledgedBy: node(1)) == nil)
    }

    @Test func `use no relays for a member that is away`() {
        var probes = started(.recovery)
        guard case .waiting = probes.advance(7, at(0.6)) else {
            Issue.record("relays were requested")
            return
        }
    }

    @Test func `for another member are nacked once, and completed only by the target's ack`() {
        var requests = RelayedProbes(capacity: 1)
        requests.start(7, node(1), for: node(2), under: 40, tuning: tuning, now: at(0))
        #expect(requests.isFull)
        let wrongSender = requests.acknowledge(7, by: node(3))
        #expect(wrongSender == nil)
        let nacked = [0.1, 0.2, 0.3].map { requests.tick(at($0)).map(\.sequence) }
        // The nack carries the requester's sequence number, 40, and not the relay's own, 7.
        #expect(nacked == [[], [40], []])
        let answered = requests.acknowledge(7, by: node(1))
        #expect(answered?.requester == node(2))
        #expect(!requests.isFull)
    }
}

@Suite struct `The probe schedule` {
    @Test func `visits every member once per round`() {
        var (order, entropy) = (ProbeOrder(), SeededGenerator(seed: 4))
        let targetBeforeRound = order.next()
        #expect(targetBeforeRound == nil)
        let members = (1...9).map { node($0) }
        for _ in 0..<3 {
            order.startRound(members, &entropy)
            var seen: [NodeID] = []
            while let next = order.next() { seen.append(next) }
            #expect(seen.sorted() == members.sorted())
        }
    }

    @Test func `retries an unreachable member indefinitely, with capped backoff`() {
        var entropy = SeededGenerator(seed: 4)
        var retry = AwayRetry(at(0))
        #expect(retry.isDue(at(0)))
        retry.begin(at(0), tuning)
        #expect(!retry.isDue(at(1.9)) && retry.isDue(at(2)))
        for _ in 0..<100 { retry.advance(at(0), tuning, entropy: &entropy) }
        // The backoff has reached its cap, to which 30 % of jitter applies in either direction.
        #expect(!retry.isDue(at(40)))
        #expect(retry.isDue(at(80)))
    }
}

@Suite struct `Membership gossip` {
    private func rumour(_ number: UInt64) -> Rumour {
        .away(number, .init(incarnation: 1, counter: 1), by: 1)
    }

    @Test func `is piggybacked least-sent first, up to a retransmission limit`() {
        var queue = PiggybackQueue(capacity: 2)
        let added = [1, 2, 3].map { queue.add(rumour($0)) }
        #expect(added == [true, true, false])
        queue.recordSent(1, limit: 2)
        #expect(queue.leastSentFirst.map(\.subject) == [2, 1])
        queue.recordSent(1, limit: 2)
        #expect(queue.leastSentFirst.map(\.subject) == [2])
        // A rumour replaces the queued one about the same subject.
        let isReplaced = queue.add(rumour(2))
        #expect(isReplaced)
        queue.remove(2)
        #expect(queue.leastSentFirst.isEmpty)
    }

    @Test func `defers the newest vouch of each signer for an unknown node, up to a limit`() {
        var limits = MembershipTuning()
        limits.vouchesWaiting = 2
        var deferred = DeferredGossip(limits)
        func vouch(_ voucher: UInt8, for subject: UInt8, _ counter: UInt64 = 1) -> Vouch {
            Vouch(
                key: key(voucher), mesh: mesh, version: .init(incarnation: 1, counter: counter),
                subject: node(subject), .reachable)
        }
        let vouches = [
            vouch(1, for: 9), vouch(2, for: 9, 2), vouch(2, for: 9), vouch(3, for: 9),
        ]
        let fitsWithoutEviction = vouches.map { deferred.add($0, from: node(5)) }
        // The third vouch is older than the second and is ignored. The fourth evicts the first.
        #expect(fitsWithoutEviction == [true, true, true, false])
        let (deferredVouches, leftovers) = (
            deferred.take(node(9)).vouches, deferred.take(node(9)).vouches
        )
        #expect(deferredVouches.map(\.vouch.node) == [key(2), key(3)].map(\.publicKey.node))
        #expect(deferredVouches.map(\.vouch.version.counter) == [2, 1])
        #expect(leftovers.isEmpty)
    }

    @Test func `about a clone is sent to the original member, which signs a newer presence`() {
        func machine(_ number: UInt8) -> Membership {
            Membership(
                .init(key: key(number), mesh: mesh, site: "s1", isCentral: false),
                incarnation: Incarnation(1), port: 7374, seed: 1, now: at(0))
        }
        var (observer, original) = (machine(1), machine(2))
        let (originalID, relayID) = (key(2).publicKey.node, key(3).publicKey.node)
        for node in [originalID, relayID] {
            observer.admit(node, site: "s1", isCentral: false, now: at(0))
            observer.linked(node, host: nil, now: at(0))
        }
        observer.receiveRumour(.presence(original.presence, address: nil), from: originalID, at(0))
        _ = observer.takeEffects()
        // A clone runs with the original's key, and has announced a higher version.
        let clonePresence = Presence(
            key: key(2), mesh: mesh, version: .init(incarnation: 5, counter: 3), status: .alive,
            wan: .untried, priority: 0, port: 7374)
        observer.receiveRumour(.presence(clonePresence, address: nil), from: relayID, at(1))
        let sent = observer.takeEffects().flatMap { effect -> [Rumour] in
            if case .gossip(originalID, let rumours) = effect { rumours } else { [] }
        }
        #expect(sent == [.presence(clonePresence, address: nil)])
        for rumour in sent { original.receiveRumour(rumour, from: key(1).publicKey.node, at(1)) }
        #expect(original.presence.version > clonePresence.version)
    }

    @Test func `defers each sender's presence of an unknown node until taken or retracted`() {
        var limits = MembershipTuning()
        limits.rumoursWaiting = 3
        var deferred = DeferredGossip(limits)
        let subject = key(9).publicKey.node
        let presence = Presence(
            key: key(9), mesh: mesh, version: .init(incarnation: 1, counter: 1), status: .alive,
            wan: .untried, priority: 0, port: 1)
        let accepted = [1, 2, 2, 3].map { deferred.add(presence, at: nil, from: node($0)) }
        #expect(accepted == [true, true, true, true])
        // A fourth sender fits only after a retraction.
        let isRefusedWhenFull = !deferred.add(presence, at: nil, from: node(4))
        deferred.retract(subject.short, from: node(2))
        let isAccepted = deferred.add(presence, at: nil, from: node(4))
        #expect(isRefusedWhenFull && isAccepted)
        let (deferredPresences, leftovers) = (
            deferred.take(subject).presences, deferred.take(subject).presences
        )
        #expect(deferredPresences.map(\.sender) == [1, 3, 4].map(node))
        #expect(leftovers.isEmpty)
    }

    @Test func `applies a vouch that arrived before its subject was admitted`() {
        let own = key(1)
        var membership = Membership(
            .init(key: own, mesh: mesh, site: "s1", isCentral: false),
            incarnation: Incarnation(1), port: 7374, seed: 1, now: at(0))
        let (neighbour, remote) = (key(2), key(3))
        membership.admit(neighbour.publicKey.node, site: "s1", isCentral: false, now: at(0))
        membership.linked(neighbour.publicKey.node, host: nil, now: at(0))
        let vouch = Vouch(
            key: neighbour, mesh: mesh, version: .init(incarnation: 1, counter: 1),
            subject: remote.publicKey.node, .reachable)
        _ = membership.takeEffects()
        membership.receiveRumour(.vouch(vouch), from: neighbour.publicKey.node, at(1))
        // The certificate must be requested, because the subject's presence may never be resent.
        let requestsCertificate = membership.takeEffects().contains { effect in
            guard case .wantCertificate(let node, let sender) = effect else { return false }
            return node == remote.publicKey.node && sender == neighbour.publicKey.node
        }
        #expect(requestsCertificate)
        membership.admit(remote.publicKey.node, site: "s2", isCentral: false, now: at(2))
        #expect(membership.member(remote.publicKey.node)?.state == .alive)
    }

    /// Nodes 1 to 3 form a site, and node 9 is a central server. Node 3, the observer, has no link
    /// with node 9 and hears of it only through the gossip of the other two.
    @Test func `marks all paths to a remote member as silent until a neighbour reaches it`() {
        func id(_ number: UInt8) -> NodeID { key(number).publicKey.node }
        func machine(_ number: UInt8) -> Membership {
            var membership = Membership(
                .init(key: key(number), mesh: mesh, site: "s1", isCentral: false),
                incarnation: Incarnation(1), port: 7374, seed: 1, now: at(0))
            for other in 1...3 as ClosedRange<UInt8> where other != number {
                membership.admit(id(other), site: "s1", isCentral: false, now: at(0))
                membership.linked(id(other), host: nil, now: at(0))
            }
            membership.admit(id(9), site: "hq", isCentral: true, now: at(0))
            return membership
        }
        let centralPresence = Presence(
            key: key(9), mesh: mesh, version: .init(incarnation: 1, counter: 1), status: .alive,
            wan: .untried, priority: 0, port: 7374)
        var (gateway, secondGateway, observer) = (machine(1), machine(2), machine(3))
        func gossipToObserver(_ sender: inout Membership, _ number: UInt8) {
            for case .gossip(let peer, let rumours) in sender.takeEffects() where peer == id(3) {
                for rumour in rumours { observer.receiveRumour(rumour, from: id(number), at(1)) }
            }
        }
        gateway.linked(id(9), host: "hq", now: at(1))
        gateway.receiveRumour(.presence(centralPresence, address: nil), from: id(9), at(1))
        gossipToObserver(&gateway, 1)
        #expect(
            observer.member(id(9))?.state == .alive
                && observer.member(id(9))?.areAllPathsSilent == false)
        gateway.setSilence(id(9), isSilent: true, now: at(2))
        gossipToObserver(&gateway, 1)
        #expect(
            observer.member(id(9))?.state == .alive
                && observer.member(id(9))?.areAllPathsSilent == true)
        // Another server of the site links with the central server.
        secondGateway.linked(id(9), host: "hq", now: at(3))
        secondGateway.receiveRumour(.presence(centralPresence, address: nil), from: id(9), at(3))
        gossipToObserver(&secondGateway, 2)
        #expect(observer.member(id(9))?.areAllPathsSilent == false)
    }
}

@Suite struct `A neighbour known only from gossip` {
    @Test func `becomes away and loses the gateway role if it never responds`() {
        var membership = Membership(
            .init(key: key(1), mesh: mesh, site: "s1", isCentral: false),
            incarnation: Incarnation(1), port: 7374, seed: 1, now: at(0))
        let (centralServer, deadNeighbour) = (key(2), key(3))
        membership.admit(centralServer.publicKey.node, site: "hq", isCentral: true, now: at(0))
        membership.linked(centralServer.publicKey.node, host: "hq", now: at(0))
        // The neighbour is switched off, but the central server still has its last presence.
        let lastPresence = Presence(
            key: deadNeighbour, mesh: mesh, version: .init(incarnation: 1, counter: 1),
            status: .alive,
            wan: .linked, priority: 255, port: 7374)
        membership.receiveRumour(
            .presence(lastPresence, address: nil), from: centralServer.publicKey.node, at(0))
        membership.admit(deadNeighbour.publicKey.node, site: "s1", isCentral: false, now: at(0))
        #expect(membership.gateway == deadNeighbour.publicKey.node)
        // Run for 60 s in ticks of 200 ms. The central server stays alive, and every dial fails.
        for tick in 1...300 {
            let now = at(Double(tick) / 5)
            membership.recordTraffic(centralServer.publicKey.node, now: now)
            membership.tick(now)
            for case .dial(let node) in membership.takeEffects() {
                membership.dialFailed(node, hostAnswered: false, now: now)
            }
        }
        #expect(membership.member(deadNeighbour.publicKey.node)?.state == .away)
        #expect(membership.gateway == key(1).publicKey.node)
    }
}

@Suite struct `The local health multiplier` {
    @Test func `recovers from a pause while neighbours are pinged, so that silence shows soon`() {
        var membership = Membership(
            .init(key: key(1), mesh: mesh, site: "s1", isCentral: false),
            incarnation: Incarnation(1), port: 7374, seed: 1, now: at(0))
        let neighbour: NodeID = key(2).publicKey.node
        membership.admit(neighbour, site: "s1", isCentral: false, now: at(0))
        membership.linked(neighbour, host: "b", now: at(0))
        // The process is paused until 10 s, and the neighbour falls silent at 15 s.
        var states: [Member.State?] = []
        for tick in 40...68 {
            let now: Instant = at(Double(tick) / 4)
            if tick <= 60 { membership.responded(neighbour, now: now) }
            membership.tick(now)
            membership.pingNeighbours(now: now)
            _ = membership.takeEffects()
            if tick == 60 || tick == 68 { states.append(membership.member(neighbour)?.state) }
        }
        let expected: [Member.State?] = [.alive, .suspect]
        #expect(states == expected)
    }

    @Test func `lengthens timeouts, and stays within its bounds`() {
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
