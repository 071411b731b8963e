// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshDiscovery
import MeshTesting
import Testing

/// Who has the address that a site's servers share.
@Suite struct `The address of a site` {
    private let nodes: [NodeID] = [
        TestMesh.bytes(1, 0), TestMesh.bytes(2, 0), TestMesh.bytes(3, 0),
    ]
    .sorted()

    private func at(_ milliseconds: Int) -> Instant {
        Instant(nanoseconds: 0).advanced(by: .milliseconds(milliseconds))
    }

    private func view(
        _ holder: NodeID?, _ present: [NodeID], isReady: Bool = true
    ) -> AddressDuty.View {
        AddressDuty.View(holder: holder, present: Set(present), isReady: isReady)
    }

    @Test func `stays with whoever has it, as long as he is there`() {
        var first = AddressDuty(of: nodes[0])
        #expect(first.decide(view(nodes[2], nodes), at: at(0)) == .leave)
        #expect(first.decide(view(nodes[2], nodes), at: at(60_000)) == .leave)
        var last = AddressDuty(of: nodes[2])
        #expect(last.decide(view(nodes[2], nodes), at: at(0)) == .hold)
    }

    @Test func `goes to the next in order, and to others after him`() {
        let left = [nodes[0], nodes[1]]
        var first = AddressDuty(of: nodes[0])
        #expect(first.decide(view(nodes[2], left), at: at(0)) == .leave)
        #expect(first.decide(view(nodes[2], left), at: at(300)) == .claim)
        var second = AddressDuty(of: nodes[1])
        #expect(second.decide(view(nodes[2], left), at: at(0)) == .leave)
        #expect(second.decide(view(nodes[2], left), at: at(599)) == .leave)
        #expect(second.decide(view(nodes[2], left), at: at(600)) == .claim)
        // The first has taken it meanwhile.
        #expect(second.decide(view(nodes[0], left), at: at(700)) == .leave)
    }

    @Test func `is counted anew from each holder that goes`() {
        var second = AddressDuty(of: nodes[1])
        #expect(second.decide(view(nodes[2], [nodes[0], nodes[1]]), at: at(0)) == .leave)
        #expect(second.decide(view(nodes[0], [nodes[0], nodes[1]]), at: at(200)) == .leave)
        #expect(second.decide(view(nodes[2], [nodes[0], nodes[1]]), at: at(400)) == .leave)
    }

    @Test func `comes to a server that is not ready where no other takes it`() {
        var first = AddressDuty(of: nodes[0])
        #expect(first.decide(view(nil, [nodes[0]], isReady: false), at: at(0)) == .leave)
        #expect(first.decide(view(nil, [nodes[0]], isReady: false), at: at(3300)) == .claim)
    }

    @Test func `is not taken by a server that has just started, though it had it before`() {
        var first = AddressDuty(of: nodes[0])
        for holder in [nodes[0], nil] {
            let view = AddressDuty.View(
                holder: holder, present: [nodes[0]], isReady: true, isBarred: true)
            #expect(first.decide(view, at: at(9000)) == .leave)
        }
    }
}
