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
        var requests = CertificateRequests()
        let node: NodeID = TestMesh.bytes(1, 1)
        // An unrequested certificate is not verified. A request allows two verifications, and
        // repeating the request adds none.
        #expect(!value(requests.beginVerification()))
        requests.expect(node, atMost: 2)
        requests.expect(node, atMost: 2)
        #expect(value(requests.beginVerification()))
        requests.endVerification(node)
        #expect(requests.hasReceived(node))
        // A server that has enrolled again has a second certificate, which may be the valid one.
        #expect(value(requests.beginVerification()))
        requests.endVerification(node)
        #expect(!value(requests.beginVerification()))
        // A lookup is a disk read for a certificate that the peer has requested.
        #expect(value(requests.beginLookup(limit: 1)))
        #expect(!value(requests.beginLookup(limit: 1)))
        requests.endLookup()
        #expect(value(requests.beginLookup(limit: 1)))
    }
}
