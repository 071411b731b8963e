// SPDX-License-Identifier: Apache-2.0

import MeshMembership
import Testing

@Suite struct `A one-way link` {
    @Test(arguments: 0..<5)
    func `keeps the member that receives nothing away until it heals`(seed: UInt64) {
        var site = VirtualSite(seed: seed)
        site.add(2)
        site.linkAll()
        site.run(.seconds(10))
        site.deafen(1)
        site.run(.seconds(30))
        var states: Set<Member.State?> = []
        for _ in 0..<120 {
            site.run(.seconds(1))
            states.insert(site.state(of: 1, at: 0))
        }
        #expect(states == [.away])
        site.dials = false
        site.heal()
        site.run(.seconds(60))
        #expect(site.state(of: 1, at: 0) == .alive && site.state(of: 0, at: 1) == .alive)
    }
}
