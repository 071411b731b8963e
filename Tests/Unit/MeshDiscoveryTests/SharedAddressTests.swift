// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshDiscovery
import MeshTesting
import Testing

/// One server of a site holds a virtual IP address. If it fails, the others claim the address in
/// order of node ID, 300 ms apart. A server that is not ready waits 3 s longer. The decision
/// `.release` means that the server must not have the address now, whether or not it had it before.
@Suite struct `The shared IP address of a site` {
    private let nodes: [NodeID] = [
        TestMesh.bytes(1, 0), TestMesh.bytes(2, 0), TestMesh.bytes(3, 0),
    ]
    .sorted()

    private func at(_ milliseconds: Int) -> Instant {
        Instant(nanoseconds: 0).advanced(by: .milliseconds(milliseconds))
    }

    private func view(
        _ holder: NodeID?, _ present: [NodeID], isReady: Bool = true
    ) -> SharedAddressElection.View {
        SharedAddressElection.View(holder: holder, reachable: Set(present), isReady: isReady)
    }

    @Test func `stays with its holder while the holder is reachable`() {
        var first = SharedAddressElection(of: nodes[0])
        #expect(first.decide(view(nodes[2], nodes), at: at(0)) == .release)
        #expect(first.decide(view(nodes[2], nodes), at: at(60_000)) == .release)
        var last = SharedAddressElection(of: nodes[2])
        #expect(last.decide(view(nodes[2], nodes), at: at(0)) == .hold)
    }

    @Test func `is claimed after a delay that grows with a server's position`() {
        let survivors = [nodes[0], nodes[1]]
        var first = SharedAddressElection(of: nodes[0])
        #expect(first.decide(view(nodes[2], survivors), at: at(0)) == .release)
        #expect(first.decide(view(nodes[2], survivors), at: at(300)) == .claim)
        var second = SharedAddressElection(of: nodes[1])
        #expect(second.decide(view(nodes[2], survivors), at: at(0)) == .release)
        #expect(second.decide(view(nodes[2], survivors), at: at(599)) == .release)
        #expect(second.decide(view(nodes[2], survivors), at: at(600)) == .claim)
        // Meanwhile, the first server has claimed it.
        #expect(second.decide(view(nodes[0], survivors), at: at(700)) == .release)
    }

    @Test func `restarts the takeover delay for each holder that fails`() {
        var second = SharedAddressElection(of: nodes[1])
        #expect(second.decide(view(nodes[2], [nodes[0], nodes[1]]), at: at(0)) == .release)
        #expect(second.decide(view(nodes[0], [nodes[0], nodes[1]]), at: at(200)) == .release)
        #expect(second.decide(view(nodes[2], [nodes[0], nodes[1]]), at: at(400)) == .release)
    }

    @Test func `is claimed by a server that is not ready if no other claims it`() {
        var first = SharedAddressElection(of: nodes[0])
        #expect(first.decide(view(nil, [nodes[0]], isReady: false), at: at(0)) == .release)
        #expect(first.decide(view(nil, [nodes[0]], isReady: false), at: at(3300)) == .claim)
    }

    @Test func `is not taken by a server that has just started, even the previous holder`() {
        var first = SharedAddressElection(of: nodes[0])
        for holder in [nodes[0], nil] {
            let view = SharedAddressElection.View(
                holder: holder, reachable: [nodes[0]], isReady: true, isIneligible: true)
            #expect(first.decide(view, at: at(9000)) == .release)
        }
    }
}
