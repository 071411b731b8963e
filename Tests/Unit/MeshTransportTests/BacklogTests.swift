// SPDX-License-Identifier: Apache-2.0

@testable import Mesh
import MeshEngine
import Testing

/// `InboundBacklog` limits the memory of received messages that await processing, so that a fast
/// peer cannot exhaust it.
@Suite struct `The backlog of received messages` {
    private func accepts(_ backlog: inout InboundBacklog, _ byteCount: Int, _ link: UInt64) -> Bool
    {
        backlog.add(byteCount, of: LinkID(link))
    }

    @Test func `limits the messages and bytes of each link`() {
        var backlog = InboundBacklog()
        for _ in 0..<InboundBacklog.linkMessagesMax { #expect(accepts(&backlog, 1, 1)) }
        #expect(!accepts(&backlog, 1, 1))
        #expect(accepts(&backlog, InboundBacklog.linkBytesMax, 2))
        #expect(!accepts(&backlog, 1, 2))
        backlog.remove(1, of: LinkID(1))
        #expect(accepts(&backlog, 1, 1))
        backlog.remove(InboundBacklog.linkBytesMax, of: LinkID(2))
        #expect(accepts(&backlog, InboundBacklog.linkBytesMax, 2))
    }

    @Test func `lowers each link's limit when the total limit is reached`() {
        var backlog = InboundBacklog()
        let full = UInt64(InboundBacklog.crowdedThreshold / InboundBacklog.linkBytesMax)
        for link in 0..<full { #expect(accepts(&backlog, InboundBacklog.linkBytesMax, link)) }
        #expect(!accepts(&backlog, 1, 0))
        #expect(accepts(&backlog, InboundBacklog.crowdedBytesMax, full))
        #expect(!accepts(&backlog, 1, full))
        backlog.remove(InboundBacklog.linkBytesMax, of: LinkID(0))
        #expect(
            accepts(&backlog, InboundBacklog.linkBytesMax - InboundBacklog.crowdedBytesMax, full))
    }
}
