// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
@testable import MeshEngine
import MeshReplication
import Testing

private let start = Instant(nanoseconds: 0)
/// Wraps a mutating call, which `#expect` cannot make directly.
private func value(_ result: Bool) -> Bool { result }

@Suite struct `A Plumtree link` {
    private let log = LogName(scope: Scope("a@all")!, author: Author(node: .zero, life: Life(1)))
    private let late = start.advanced(by: .seconds(1))

    @Test func `is grafted only if an announced commit is overdue`() {
        var branch = Branch()
        var heard = HeardLogs(limit: 4)
        #expect(value(branch.prune()))
        #expect(!value(branch.prune()))
        #expect(value(branch.promise(log, through: 5, due: late, limit: 1)))
        #expect(!value(branch.promise(log, through: 6, due: late, limit: 1)))
        #expect(!value(branch.graft(heard, now: start)))
        #expect(value(branch.graft(heard, now: late)))
        #expect(value(branch.prune()), "a grafted link can be pruned again")
        #expect(value(branch.promise(log, through: 5, due: late, limit: 1)))
        #expect(value(heard.note(log, through: 5)))
        #expect(!value(branch.graft(heard, now: late)))
    }

    @Test func `becomes lazy on prune and eager on graft`() {
        var branch = Branch()
        #expect(branch.outgoing == .eager)
        branch.pruned()
        #expect(branch.outgoing == .lazy)
        branch.grafted()
        #expect(branch.outgoing == .eager)
    }

    @Test func `clears the seen logs when they exceed their limit`() {
        var heard = HeardLogs(limit: 1)
        let other = LogName(scope: Scope("b@all")!, author: log.author)
        #expect(value(heard.note(log, through: 5)))
        #expect(value(heard.note(log, through: 3)))
        #expect(heard.has(log, through: 5))
        #expect(!value(heard.note(other, through: 1)))
        #expect(!heard.has(log, through: 1))
    }
}
