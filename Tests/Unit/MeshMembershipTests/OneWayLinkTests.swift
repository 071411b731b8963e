// SPDX-License-Identifier: Apache-2.0

import MeshMembership
import Testing

/// A member that can send but not receive is useless, so its own traffic must not keep it alive in
/// the failure detector. In each test, host 0 observes the faulty host 1 in a simulated network. An
/// unresponsive member goes from `alive` to `suspect`, and then to `away`, which is SWIM's dead.
@Suite struct `A one-way link` {
    @Test(arguments: 0..<20)
    func `does not end a suspicion with the suspect's own pings`(seed: UInt64) {
        var site = VirtualSite(seed: seed)
        site.add(2)
        site.linkAll()
        site.run(.seconds(10))
        site.blockInbound(1)
        var states: [Member.State?] = []
        for _ in 0..<300 {
            site.run(VirtualSite.step)
            let state = site.state(of: 1, at: 0)
            if state != states.last { states.append(state) }
        }
        #expect(states == [.alive, .suspect, .away])
    }

    @Test func `leaves a member suspected while it sends data but answers no probe`() {
        var site = VirtualSite(seed: 1)
        site.add(2)
        site.linkAll()
        site.run(.seconds(10))
        site.hosts[1].isPaused = true
        for _ in 0..<50 where site.state(of: 1, at: 0) == .alive { site.run(VirtualSite.step) }
        let (suspect, step) = (site.id(1), VirtualSite.step)
        for _ in 0..<100 {
            let now = site.now
            site.hosts[0].machine.recordTraffic(suspect, now: now)
            site.run(step)
            #expect(site.state(of: 1, at: 0) == .suspect)
        }
        site.hosts[1].isPaused = false
        site.run(.seconds(2))
        #expect(site.state(of: 1, at: 0) == .alive)
    }

    @Test(arguments: [true, false])
    func `that times out puts the member under suspicion until it responds`(isMemberUp: Bool) {
        var site = VirtualSite(seed: 1)
        site.add(2)
        site.linkAll()
        site.run(.seconds(10))
        site.dialsPeriodically = false
        if !isMemberUp { site.blockInbound(1) }
        let (member, now) = (site.id(1), site.now)
        site.hosts[0].machine.unlinked(member, isOrderly: false, wasSilent: true, now: now)
        #expect(site.state(of: 1, at: 0) == .suspect)
        site.run(.seconds(1))
        #expect(site.state(of: 1, at: 0) == (isMemberUp ? .alive : .suspect))
    }

    @Test func `that closes while the observer is paused still gets a dead member marked away`() {
        var site = VirtualSite(seed: 1)
        site.add(2)
        site.linkAll()
        site.run(.seconds(10))
        site.dialsPeriodically = false
        for host in 0...1 { site.hosts[host].isPaused = true }
        site.run(.seconds(600))
        let (member, now) = (site.id(1), site.now)
        site.hosts[0].machine.unlinked(member, isOrderly: false, wasSilent: true, now: now)
        site.hosts[0].isPaused = false
        site.run(.seconds(60))
        #expect(site.state(of: 1, at: 0) == .away)
    }

    @Test(arguments: 0..<5)
    func `leaves the member marked away until it can receive again`(seed: UInt64) {
        var site = VirtualSite(seed: seed)
        site.add(2)
        site.linkAll()
        site.run(.seconds(10))
        site.blockInbound(1)
        site.run(.seconds(30))
        var states: Set<Member.State?> = []
        for _ in 0..<120 {
            site.run(.seconds(1))
            states.insert(site.state(of: 1, at: 0))
        }
        #expect(states == [.away])
        site.dialsPeriodically = false
        site.heal()
        site.run(.seconds(60))
        #expect(site.state(of: 1, at: 0) == .alive && site.state(of: 0, at: 1) == .alive)
    }
}
