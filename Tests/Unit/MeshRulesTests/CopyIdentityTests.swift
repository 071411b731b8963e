// SPDX-License-Identifier: Apache-2.0

import MeshRules
import Testing

/// At each start, a server compares its database's identity with the one that it last stored. A
/// mismatch means a copy or a restore, which may lack recent writes. The server must then catch up
/// with its peers, and stores `CopyIdentity.unconfirmed` until it has.
///
/// The *copy ID* is a number from the storage backend that changes when the database is copied. A
/// new certificate changes it too, but must not count as a mismatch.
@Suite("The identity of a database") struct CopyIdentityTests {
    private func identity(copy: UInt64 = 1, certificate: UInt8 = 1, isNewOrRestored: Bool = false)
        -> CopyIdentity
    {
        CopyIdentity(copyID: copy, certificate: [certificate], isNewOrRestored: isNewOrRestored)
    }

    @Test func `continues after a restart, an upgrade, a new certificate or a catch-up`() {
        #expect(identity().isSameDatabase(identity().encoded))
        // Release 0.3.0 and earlier stored no identity.
        #expect(identity().isSameDatabase(nil))
        #expect(identity(copy: 2, certificate: 2).isSameDatabase(identity().encoded))
        // The server had caught up after a restore, and had stored its identity then.
        #expect(
            identity(isNewOrRestored: true).isSameDatabase(identity(isNewOrRestored: true).encoded))
        #expect(identity().isSameDatabase(identity(isNewOrRestored: true).encoded))
    }

    @Test func `changes with a copy, a restore or a restart during the catch-up`() {
        #expect(!identity(copy: 2).isSameDatabase(identity().encoded))
        #expect(!identity(isNewOrRestored: true).isSameDatabase(identity().encoded))
        #expect(!identity(isNewOrRestored: true).isSameDatabase(nil))
        #expect(!identity().isSameDatabase(CopyIdentity.unconfirmed))
    }
}
