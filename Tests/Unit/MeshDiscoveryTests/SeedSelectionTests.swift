// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshDiscovery
import MeshTesting
import Testing

/// Seeds are the addresses at which a server dials the centre. An operator can announce new ones,
/// and a wrong address must not disconnect the server.
@Suite struct `Seed selection` {
    private var seeds = SeedSelection(configured: ["local:1"], proven: ["old:1"])

    @Test mutating func `keeps the previous seeds until a new one reaches the centre`() {
        seeds.announce(["new:1", "spare:1"])
        let results = [seeds.reachedCentre(at: "old:1"), seeds.reachedCentre(at: "local:1")]
        #expect(results == [false, false])
        #expect(seeds.active == ["local:1", "old:1", "new:1", "spare:1"])
        let isReplaced = seeds.reachedCentre(at: "new:1")
        #expect(isReplaced && seeds.active == ["local:1", "new:1", "spare:1"])
    }

    @Test mutating func `forgets a list that never worked`() {
        seeds.announce(["typo:1"])
        seeds.announce(["old:1"])
        #expect(seeds.candidates.isEmpty && seeds.active == ["local:1", "old:1"])
    }
}
