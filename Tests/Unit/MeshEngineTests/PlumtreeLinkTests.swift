// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
@testable import MeshEngine
import MeshReplication
import Testing

private let start = Instant(nanoseconds: 0)
/// Wraps a mutating call, which `#expect` cannot make directly.
private func value(_ result: Bool) -> Bool { result }

/// In Plumtree broadcast, a link that delivers duplicates is pruned and then only announces
/// commits. It is grafted back if an announced commit does not arrive another way in time.
@Suite struct `A Plumtree link` {
    private let log = LogName(
        scope: Scope("a@all")!, author: Author(node: .zero, generation: WriterGeneration(1)))
    private let late = start.advanced(by: .seconds(1))

    @Test func `is grafted only if an announced commit is overdue`() {
        var link = PlumtreeLink()
        var seen = SeenLogs(limit: 4)
        // `prune` and `graft` return whether to send the peer the message of that name.
        #expect(value(link.prune()))
        #expect(!value(link.prune()))
        #expect(value(link.announced(log, through: 5, due: late, limit: 1)))
        // The limit allows one pending announcement, so the second is refused.
        #expect(!value(link.announced(log, through: 6, due: late, limit: 1)))
        // The announced commit is not overdue until `late`.
        #expect(!value(link.graft(seen, now: start)))
        #expect(value(link.graft(seen, now: late)))
        #expect(value(link.prune()), "a grafted link can be pruned again")
        #expect(value(link.announced(log, through: 5, due: late, limit: 1)))
        #expect(value(seen.record(log, through: 5)))
        // This time the commit has arrived over another link.
        #expect(!value(link.graft(seen, now: late)))
    }

    @Test func `becomes lazy on prune and eager on graft`() {
        var link = PlumtreeLink()
        #expect(link.outgoing == .eager)
        link.receivePrune()
        #expect(link.outgoing == .lazy)
        link.receiveGraft()
        #expect(link.outgoing == .eager)
    }

    @Test func `clears the seen logs when they exceed their limit`() {
        var seen = SeenLogs(limit: 1)
        let other = LogName(scope: Scope("b@all")!, author: log.author)
        #expect(value(seen.record(log, through: 5)))
        #expect(value(seen.record(log, through: 3)))
        #expect(seen.has(log, through: 5))
        // `record` returns false if it had to clear the table.
        #expect(!value(seen.record(other, through: 1)))
        #expect(!seen.has(log, through: 1))
    }
}
