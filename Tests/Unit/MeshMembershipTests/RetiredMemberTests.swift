// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshMembership
import Testing

/// A replaced server counts as having left, and is reinstated if its replacement gives up the name.
/// Host 0 retires and reinstates host 2, first while that runs and then while it is down.
@Suite struct `A member that was retired because another node took its name` {
    @Test func `is alive once reinstated if it is running, and otherwise after its restart`() {
        var site = VirtualSite(seed: 11)
        site.add(3)
        site.linkAll()
        site.run(.seconds(10))
        func change(_ change: (inout Membership, NodeID, Instant) -> Void) {
            change(&site.hosts[0].machine, site.id(2), site.now)
        }
        change { $0.retire($1, now: $2) }
        site.run(.seconds(10))
        #expect(site.state(of: 2, at: 0) == .left, "it stays left although it is running")
        change { $0.reinstate($1, now: $2) }
        #expect(site.state(of: 2, at: 0) == .alive)
        site.kill(2)
        site.run(.seconds(10))
        change { $0.retire($1, now: $2) }
        change { $0.reinstate($1, now: $2) }
        site.run(.seconds(10))
        #expect(site.state(of: 2, at: 0) == .left)
        site.restart(2)
        site.link(0, 2)
        site.run(.seconds(1))
        #expect(site.state(of: 2, at: 0) == .alive)
    }
}
