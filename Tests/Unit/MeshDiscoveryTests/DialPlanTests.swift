// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshDiscovery
import MeshTesting
import Testing

/// `DialPlan` decides when to dial each address, here in virtual time. An address is a configured
/// seed, comes from a LAN beacon, is remembered, or was advertised by a peer (`.told`). Backoff has
/// 25 % jitter, so its usual limit of 30 s gives pauses of 22 to 38 s.
@Suite struct `A dial plan` {
    private let peer: NodeID = TestMesh.bytes(3, 3)
    private let start = Instant(nanoseconds: 0)

    private func plan(_ own: NodeID, seeds: [Address] = []) -> DialPlan {
        DialPlan(
            own: own, seeds: seeds, tuning: DialPlan.Tuning(), entropy: SeededGenerator(seed: 1),
            now: start)
    }

    private func after(_ seconds: Double) -> Instant { start.advanced(by: .seconds(seconds)) }

    /// Fails every dial of a seed for an hour, and returns the start and length of each backoff.
    private func pauses(_ cause: DialFailure.Cause) -> [(at: Double, pause: Double)] {
        var plan = plan(.zero, seeds: ["a:1"])
        var (last, pauses) = (start, [(at: Double, pause: Double)]())
        for tenth in 0..<36_000 {
            let now = start.advanced(by: .milliseconds(100 * tenth))
            if plan.takeDue(now: now, linked: []).isEmpty { continue }
            pauses.append((last.since(start).seconds, now.since(last).seconds))
            last = now
            plan.failed("a:1", DialFailure(cause, "no"), now: now)
        }
        return Array(pauses.dropFirst())
    }

    @Test func `retries an unreachable seed at intervals proportional to the outage`() {
        let pauses = pauses(.unreachable)
        #expect(pauses.count < 400)
        // A pause is 1/32 of the outage so far, clamped to 1–15 s. The bounds allow for the jitter
        // and for the test's step of 0.1 s.
        for (at, pause) in pauses {
            #expect(pause <= max(1, min(15, at / 32)) * 1.25 + 0.1, "after \(at) s")
            #expect(pause >= max(1, min(15, at / 32)) * 0.75 - 0.1, "after \(at) s")
        }
    }

    @Test func `backs off from a seed that refuses the link, to at most 38 s`() {
        let pauses = pauses(.certificateRefused)
        #expect(pauses.count < 150)
        for (_, pause) in pauses.dropFirst(8) { #expect((22...38).contains(pause)) }
    }

    @Test func `lets the lower node ID dial at once and the higher wait a second`() {
        let other: NodeID = TestMesh.bytes(1, 1)
        let (lower, higher) = peer < other ? (peer, other) : (other, peer)
        var first = plan(lower)
        first.receiveBeacon(higher, Incarnation(1), at: "h:1", now: start)
        #expect(first.takeDue(now: start, linked: []) == ["h:1"])
        var second = plan(higher)
        second.receiveBeacon(lower, Incarnation(1), at: "l:1", now: start)
        #expect(second.takeDue(now: start, linked: []).isEmpty)
        #expect(second.takeDue(now: after(1.1), linked: []) == ["l:1"])
    }

    @Test func `dials the source of a replayed beacon at most once in five seconds`() {
        var plan = plan(.zero)
        var dials: [Int] = []
        for tenth in 0..<3000 {
            let now = after(Double(tenth) / 10)
            plan.receiveBeacon(peer, Incarnation(1), at: "x:1", now: now)
            for address in plan.takeDue(now: now, linked: []) {
                dials.append(tenth)
                plan.failed(address, DialFailure(.unreachable, "refused"), now: now)
            }
        }
        // The gaps are in tenths of a second. The last has reached the backoff limit.
        let gaps = zip(dials.dropFirst(), dials).map { $0 - $1 }
        #expect(gaps.count > 5)
        #expect(gaps.allSatisfy { $0 >= 50 })
        #expect(gaps.last ?? 0 >= 220)
    }

    @Test func `dials a linked node only at an address that costs less than its link`() {
        var plan = plan(.zero)
        let addresses: [Address] = ["cable:1", "wifi:1"]
        for (cost, address) in addresses.enumerated() {
            plan.receiveBeacon(peer, Incarnation(1), at: address, now: start)
            plan.setCost(cost, of: address)
        }
        #expect(plan.takeDue(now: start, linked: [peer], improving: [peer: 0]).isEmpty)
        #expect(plan.takeDue(now: after(1), linked: [peer], improving: [peer: 1]) == ["cable:1"])
    }

    @Test func `dials a restarted node immediately`() {
        var plan = plan(.zero)
        plan.receiveBeacon(peer, Incarnation(1), at: "x:1", now: start)
        _ = plan.takeDue(now: start, linked: [])
        for _ in 0..<6 { plan.failed("x:1", DialFailure(.unreachable, "refused"), now: after(10)) }
        plan.receiveBeacon(peer, Incarnation(2), at: "x:1", now: after(11))
        #expect(plan.takeDue(now: after(11.1), linked: []) == ["x:1"])
    }

    @Test func `makes a forced dial even if the address's last beacon has expired`() {
        var plan = plan(.zero)
        plan.receiveBeacon(peer, Incarnation(1), at: "x:1", now: start)
        #expect(plan.takeDue(now: after(100), linked: []).isEmpty)
        plan.receiveBeacon(peer, Incarnation(1), at: "x:1", now: after(100))
        plan.forceDial(peer, at: "x:1", now: after(400))
        #expect(plan.takeDue(now: after(400), linked: []) == ["x:1"])
        let failure = DialFailure(.unreachable, "no answer")
        #expect(plan.failed("x:1", failure, now: after(402)) == peer)
    }

    @Test func `never dials itself again, nor a node that is linked`() {
        var plan = plan(.zero, seeds: ["self:1"])
        #expect(plan.takeDue(now: start, linked: []) == ["self:1"])
        plan.failed("self:1", DialFailure(.ownAddress, "self"), now: start)
        #expect(plan.takeDue(now: after(1000), linked: []).isEmpty)
        plan.receiveBeacon(peer, Incarnation(1), at: "x:1", now: after(1000))
        #expect(plan.takeDue(now: after(1001), linked: [peer]).isEmpty)
    }

    @Test func `redials its own former address after another node's beacon or a network change`() {
        for networkChanges in [true, false] {
            var plan = plan(.zero, seeds: ["x:1"])
            _ = plan.takeDue(now: start, linked: [])
            plan.failed("x:1", DialFailure(.ownAddress, "self"), now: start)
            #expect(plan.takeDue(now: after(1000), linked: []).isEmpty)
            if networkChanges {
                plan.networkChanged(now: after(1000))
            } else {
                plan.receiveBeacon(peer, Incarnation(1), at: "x:1", now: after(1000))
            }
            #expect(plan.takeDue(now: after(1040), linked: []) == ["x:1"])
        }
    }

    @Test
    func `retries a seed that led to an unwanted node every ten minutes, and no other address`() {
        var plan = plan(.zero, seeds: ["x:1"])
        plan.add(peer, at: "y:1", source: .told, now: start)
        #expect(plan.takeDue(now: after(2), linked: []) == ["x:1", "y:1"])
        for address in ["x:1", "y:1"] as [Address] { plan.linked(address, to: peer, now: after(2)) }
        var dialled: [Address] = []
        for second in 3..<1300 {
            let due = plan.takeDue(now: after(Double(second)), linked: []) { _ in .never }
            for address in due { plan.linked(address, to: peer, now: after(Double(second))) }
            dialled += due
        }
        #expect(dialled == ["x:1", "x:1"])
    }

    @Test(.enabled(if: runsSlowTests))
    func `rate-limits a thousand false advertised addresses, and then backs off`() {
        var plan = plan(.zero)
        for index in 0..<1020 {
            let node: NodeID = TestMesh.bytes(UInt8(index & 255), UInt8(index >> 8))
            plan.add(node, at: Address(host: "h\(index)", port: 22)!, source: .told, now: start)
        }
        var (perMinute, peak) = (0, 0)
        for second in 0..<(60 * 60) {
            if second.isMultiple(of: 60) { (perMinute, peak) = (0, max(peak, perMinute)) }
            let now = after(Double(second))
            for address in plan.takeDue(now: now, linked: []) {
                perMinute += 1
                plan.failed(address, DialFailure(.unreachable, "refused"), now: now)
            }
        }
        // The limit is four dials a second, plus an initial burst of 64.
        #expect((241...304).contains(peak))
        #expect(perMinute <= 180)
    }

    @Test func `keeps the latest four advertised addresses of a node`() {
        var plan = plan(.zero)
        for index in 0..<9 {
            let address = Address(host: "h\(index)", port: 1)!
            plan.add(peer, at: address, source: .told, now: after(Double(index)))
        }
        #expect(plan.known.map(\.address) == ["h5:1", "h6:1", "h7:1", "h8:1"])
        plan.forceDial(peer, at: "h9:1", now: after(9))
        #expect(plan.takeDue(now: after(9), linked: []).first == "h9:1")
    }

    @Test func `starves no address when the rate limit is reached`() {
        var plan = plan(.zero)
        var tried: Set<Address> = []
        for index in 0..<400 {
            let node: NodeID = TestMesh.bytes(UInt8(index & 255), UInt8(index >> 8))
            plan.add(
                node, at: Address(host: "h\(index)", port: 1)!, source: .remembered, now: start)
        }
        for tick in 0..<(5 * 180) {
            let now = after(Double(tick) / 5)
            for address in plan.takeDue(now: now, linked: []) {
                tried.insert(address)
                plan.failed(address, DialFailure(.unreachable, "refused"), now: now)
            }
        }
        #expect(tried.count == 400)
    }

    @Test func `retries an advertised address within 38 s once it has worked`() {
        var plan = plan(.zero)
        plan.add(peer, at: "h:1", source: .told, now: start)
        var now = after(2)
        #expect(plan.takeDue(now: now, linked: []) == ["h:1"])
        plan.linked("h:1", to: peer, now: now)
        var last = now
        for _ in 0..<20 {
            while plan.takeDue(now: now, linked: []).isEmpty {
                now = now.advanced(by: .milliseconds(100))
                #expect(now.since(last) <= .seconds(38))
            }
            last = now
            plan.failed("h:1", DialFailure(.unreachable, "refused"), now: now)
        }
    }

    @Test func `limits the number of addresses during a flood of beacons`() {
        var plan = plan(.zero)
        for index in 0..<5000 {
            plan.receiveBeacon(
                TestMesh.bytes(UInt8(index & 255), UInt8(index >> 8)), Incarnation(1),
                at: "h\(index):1", now: start)
        }
        #expect(plan.known.count == DialPlan.Tuning().targetsMax)
    }
}
