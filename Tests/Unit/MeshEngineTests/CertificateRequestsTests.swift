// SPDX-License-Identifier: Apache-2.0

import MeshCore
@testable import MeshEngine
import MeshMembership
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// Wraps a mutating call, which `#expect` cannot make directly.
private func value(_ result: Bool) -> Bool { result }

@Suite struct `The certificate requests of a link` {
    @Test func `limit the verifications and the concurrent lookups`() {
        var all = Introductions()
        let node: NodeID = TestMesh.bytes(1, 1)
        #expect(!value(all.came()))
        all.want(node, atMost: 2)
        all.want(node, atMost: 2)
        #expect(value(all.came()))
        all.judged(node)
        #expect(all.hasShown(node))
        // A server that has enrolled again has a second certificate, which may be the valid one.
        #expect(value(all.came()))
        all.judged(node)
        #expect(!value(all.came()))
        #expect(value(all.asked(limit: 1)))
        #expect(!value(all.asked(limit: 1)))
        all.shown()
        #expect(value(all.asked(limit: 1)))
    }
}
