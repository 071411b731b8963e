// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshIdentity
import MeshLink
import MeshMembership
import MeshReplication
import MeshTesting
import Testing

@testable import MeshEngine

/// A write that the centre has not confirmed is at first in transit, and later a health issue.
@Suite struct `An unconfirmed write` {
    @Test(arguments: [(14, false), (15, true)])
    func `counts as stalled after 15 seconds`(seconds: Int, isStalled: Bool) throws {
        let mesh = try TestMesh()
        let write = try mesh.message(mesh.identity("a", site: "s1").certificate)
        let start = Instant(nanoseconds: 0)
        var ledger = DeliveryLedger()
        ledger.extend(write.log, to: 1, now: start)
        let backlog = ledger.backlog(now: start.advanced(by: .seconds(seconds)))
        #expect(backlog[write.scope]?.isStalled == isStalled)
    }
}
