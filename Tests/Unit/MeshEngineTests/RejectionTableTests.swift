// SPDX-License-Identifier: Apache-2.0

import MeshCore
import Testing

@testable import MeshHealth

@Suite struct `Rejected data` {
    private let start: Instant = Instant(nanoseconds: 0)

    @Test(arguments: [true, false])
    func `is an issue from the third fault until an hour has passed`(isFault: Bool) {
        var table = RejectionTable()
        let later: Instant = start.advanced(by: RejectionTable.quietPeriod)
        let counts: [Int] = [start, start, start, later].map { now in
            _ = table.add("bad", from: "s2/a", isFault: isFault, now: now)
            #expect(table.issues(of: "s1/a", at: later).isEmpty)
            return table.issues(of: "s1/a", at: now).count
        }
        #expect(counts == [0, 0, isFault ? 1 : 0, 0])
        #expect(table.totals == ["s2/a": 4])
    }

    @Test func `fills neither the log nor the memory`() {
        var table = RejectionTable()
        let logged = (1...100).compactMap { _ in table.add("", from: "a", isFault: true, now: start)
        }
        #expect(logged == Array(1...10) + [16, 32, 64])
        for sender in 1...100 { _ = table.add("", from: "\(sender)", isFault: true, now: start) }
        #expect(table.totals.count == RejectionTable.sendersMax)
    }
}
