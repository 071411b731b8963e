// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
@testable import MeshEngine
import MeshReplication
import Testing

/// An outbox queues the parts of logs (streams) that the store must read and send to one peer.
@Suite struct `An outbox` {
    private let author = Author(node: .zero, generation: WriterGeneration(1))
    private func stream(_ scope: String, after: UInt64 = 0) -> StreamRequest {
        .tail(Scope(scope)!, author, after: after)
    }

    private func next(_ outbox: inout Outbox) -> Scope? {
        outbox.next { _ in false }.stream?.scope
    }

    @Test func `reads one stream at a time, to its end, before the next`() {
        var outbox = Outbox()
        let dropped = outbox.add([stream("a@all"), stream("b@all")], limit: 9)
        #expect(dropped == 0)
        let first = next(&outbox)
        #expect(first == Scope("a@all"))
        let scopeDuringRead = next(&outbox)
        #expect(scopeDuringRead == nil)
        outbox.didRead(rest: stream("a@all", after: 5))
        let resumedScope = next(&outbox)
        #expect(resumedScope == Scope("a@all"))
        outbox.didRead(rest: nil)
        let second = next(&outbox)
        #expect(second == Scope("b@all"))
        outbox.didRead(rest: nil)
        #expect(outbox.isEmpty)
    }

    @Test func `drops streams beyond its limit, and skips those that the peer may not read`() {
        var outbox = Outbox()
        let many = ["a@all", "b@all", "c@all", "d@all"].map { stream($0) }
        let dropped = [outbox.add(many, limit: 3), outbox.add(many, limit: 3)]
        // Three of the first four streams fit. The outbox is then full, and drops the next four.
        #expect(dropped == [1, 4])
        let next = outbox.next { $0.scope != Scope("c@all") }
        #expect(next.stream?.scope == Scope("c@all"))
        #expect(next.refused == 2)
        #expect(outbox.count == 0)
    }
}

/// If an author signs two commits for one sequence number (a fork), one loses. Losing commits are
/// sent back to the author in pages, so that it can write their records again. A ping follows the
/// last page, so the peer's pong confirms that every page has arrived.
@Suite struct `A stream of commits that lost a fork` {
    @Test func `resumes from its cursor, and ends when a pong confirms it`() {
        var stream = LosingCommitStream()
        #expect(stream.isIdle)
        stream.begin()
        let firstPage = stream.next(of: .zero)
        #expect(firstPage == .losers(of: .zero))
        let pageDuringRead = stream.next(of: .zero)
        #expect(pageDuringRead == nil && stream.isReading)
        stream.didRead(rest: .losers(of: .zero, after: 5))
        let lastPage = stream.next(of: .zero)
        #expect(lastPage == .losers(of: .zero, after: 5))
        // Another commit is added while the last page is being read.
        stream.add()
        stream.didRead(rest: nil)
        let repeatedPage = stream.next(of: .zero)
        #expect(repeatedPage == .losers(of: .zero, after: 5))
        stream.didRead(rest: nil)
        // The pong to an earlier ping confirms nothing.
        let isConfirmedBeforePing = stream.receivedPong()
        #expect(!isConfirmedBeforePing && !stream.isIdle)
        stream.pinged()
        let isConfirmedAfterPing = stream.receivedPong()
        #expect(isConfirmedAfterPing && stream.isIdle)
    }
}
