// SPDX-License-Identifier: Apache-2.0

import MeshHTTPServer
import Testing

/// A client has a credit of time, and earns one second for every 500 bytes. A response starts with
/// 60 s and a request body with 10 s. Both are capped at 60 s, and a discarded body at 10 s. A
/// large burst lets the reader of a response pause for up to 300 s.
@Suite struct `The timeout rule for slow HTTP transfers` {
    private struct Ending: Equatable {
        let second: Int
        let violation: ProgressRule.Violation
    }

    /// Simulates up to a day, and returns when and why the rule ends the transfer, if it does. The
    /// closures give the total bytes available and transferred at each second.
    private func ending(
        _ limits: ProgressRule.Limits, available: (Int) -> Int = { _ in .max },
        transferred: (Int) -> Int
    ) -> Ending? {
        var rule = ProgressRule(limits, transferred: transferred(0))
        for second in 1...86_400 {
            if let violation = rule.sample(transferred: transferred(second), of: available(second))
            {
                return Ending(second: second, violation: violation)
            }
        }
        return nil
    }

    @Test(arguments: [500, 8000, 1 << 30])
    func `never ends a steady transfer at or above the minimum rate`(rate: Int) {
        for limits in [ProgressRule.Limits.response, .requestBody, .discardedBody] {
            #expect(ending(limits) { $0 * rate } == nil)
        }
    }

    @Test func `accepts progress that a receive buffer reveals only in bursts`() {
        #expect(ending(.response) { $0 / 59 * 65_536 } == nil)
    }

    @Test func `ends a transfer that never starts, whatever the connection carried before`() {
        #expect(ending(.response) { _ in 1 << 20 } == Ending(second: 60, violation: .stalled))
        #expect(ending(.requestBody) { _ in 1 << 20 } == Ending(second: 10, violation: .stalled))
    }

    @Test func `caps the pause that a fast start earns`() {
        // The burst lasts for 5 s. The longest allowed pause follows: 300, 60 or 10 s.
        let burst = { (second: Int) in min(second, 5) << 30 }
        #expect(ending(.response, transferred: burst) == Ending(second: 305, violation: .stalled))
        #expect(ending(.requestBody, transferred: burst) == Ending(second: 65, violation: .stalled))
        #expect(ending(.discardedBody, transferred: burst)?.second == 15)
    }

    @Test func `accepts a reader that averages 64 kbit per second with long pauses`() {
        #expect(ending(.response) { ($0 + 149) / 150 * 150 * 8000 } == nil)
    }

    @Test func `gives no extra time to a client that only fills its receive buffer`() {
        #expect(
            ending(.response) { min($0, 1) * 131_072 } == Ending(second: 61, violation: .stalled))
    }

    @Test func `ends a trickle`() {
        #expect(ending(.requestBody) { $0 } == Ending(second: 11, violation: .tooSlow))
        // At half the minimum rate, the credit of 60 s shrinks by half a second every second.
        #expect(ending(.response) { $0 * 250 } == Ending(second: 120, violation: .tooSlow))
    }

    @Test func `never ends a quiet feed that always has its latest event in flight`() {
        #expect(ending(.response, available: { ($0 + 1) * 20 }, transferred: { $0 * 20 }) == nil)
    }

    @Test func `ends a quiet feed whose client has gone`() {
        let end = ending(
            .response, available: { ($0 + 1) * 20 }, transferred: { min($0, 100) * 20 })
        #expect(end == Ending(second: 160, violation: .stalled))
    }

    @Test func `does not credit the same bytes twice when the count falls back`() {
        #expect(ending(.response) { $0 % 2 * 65_536 }?.second == 61)
    }
}
