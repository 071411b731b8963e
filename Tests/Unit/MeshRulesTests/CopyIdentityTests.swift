// SPDX-License-Identifier: Apache-2.0

import MeshRules
import Testing

@Suite("The identity of a database") struct CopyIdentityTests {
    private func identity(copy: UInt64 = 1, certificate: UInt8 = 1, isRefilling: Bool = false)
        -> CopyIdentity
    {
        CopyIdentity(copyID: copy, certificate: [certificate], isRefilling: isRefilling)
    }

    @Test func `continues after a restart, an upgrade, an approval and an override`() {
        #expect(identity().continues(identity().encoded))
        #expect(identity().continues(nil))
        #expect(identity(copy: 2, certificate: 2).continues(identity().encoded))
        #expect(identity(isRefilling: true).continues(identity(isRefilling: true).encoded))
        #expect(identity().continues(identity(isRefilling: true).encoded))
    }

    @Test func `changes with a copy, a restore or a restart during the catch-up`() {
        #expect(!identity(copy: 2).continues(identity().encoded))
        #expect(!identity(isRefilling: true).continues(identity().encoded))
        #expect(!identity(isRefilling: true).continues(nil))
        #expect(!identity().continues(CopyIdentity.unconfirmed))
    }
}
