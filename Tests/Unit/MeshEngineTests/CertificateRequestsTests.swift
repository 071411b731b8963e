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

/// A peer must not cause unlimited signature checks or disk reads, so each link has quotas.
@Suite struct `The certificate requests of a link` {
    @Test func `limit the verifications and the concurrent lookups`() {
        var all = CertificateRequests()
        let node: NodeID = TestMesh.bytes(1, 1)
        // An unrequested certificate is not verified. A request allows two verifications, and
        // repeating the request adds none.
        #expect(!value(all.beginVerification()))
        all.expect(node, atMost: 2)
        all.expect(node, atMost: 2)
        #expect(value(all.beginVerification()))
        all.endVerification(node)
        #expect(all.hasReceived(node))
        // A server that has enrolled again has a second certificate, which may be the valid one.
        #expect(value(all.beginVerification()))
        all.endVerification(node)
        #expect(!value(all.beginVerification()))
        // A lookup is a disk read for a certificate that the peer has requested.
        #expect(value(all.beginLookup(limit: 1)))
        #expect(!value(all.beginLookup(limit: 1)))
        all.endLookup()
        #expect(value(all.beginLookup(limit: 1)))
    }
}
