// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import Testing

/// Tests which evidence clears a connector's failure, and which resets its back-off.
@Suite struct RecoveryTests {
    private let firstDelay: Duration = .milliseconds(100)

    /// A connector that has twice seemed to run for a second, and then failed.
    private func relapsed(after evidence: Recovery.Evidence) -> Recovery {
        var recovery = Recovery()
        for second in 0..<2 {
            _ = recovery.observe(evidence, at: .seconds(second))
            _ = recovery.fail("refused", jitter: 1)
        }
        return recovery
    }

    @Test(arguments: [Recovery.Evidence.idle, .working])
    func `an outage ends with the first evidence`(evidence: Recovery.Evidence) {
        var recovery = Recovery()
        var shown: [String?] = [recovery.observe(.idle, at: .zero)]
        for _ in 0..<5 { _ = recovery.fail("down", jitter: 1) }
        shown.append(recovery.observe(evidence, at: .seconds(3)))
        #expect(shown == [nil, nil])
    }

    @Test(arguments: [Recovery.Evidence.idle, .working])
    func `starting again neither clears a repeated failure nor shortens the delay`(
        evidence: Recovery.Evidence
    ) {
        var recovery: Recovery = relapsed(after: evidence)
        var delays: [Duration] = []
        for minute in 1...4 {
            let shown: String? = recovery.observe(evidence, at: .seconds(60 * minute))
            #expect(shown == "refused")
            delays.append(recovery.fail("refused", jitter: 1))
        }
        #expect(delays == [4, 8, 16, 32].map { (factor: Int) in firstDelay * factor })
    }

    @Test func `work that has failed once clears nothing, however long it lasts`() {
        var recovery = Recovery()
        _ = recovery.observe(.working, at: .zero)
        _ = recovery.fail("refused", jitter: 1)
        let shown: [String?] = [1, 3600].map { (second: Int) in
            recovery.observe(.working, at: .seconds(second))
        }
        #expect(shown == ["refused", "refused"])
    }

    @Test func `an advanced checkpoint clears the failure and the back-off`() {
        var recovery: Recovery = relapsed(after: .working)
        let shown: String? = recovery.observe(.advanced, at: .seconds(2))
        let delay: Duration = recovery.fail("down", jitter: 1)
        #expect(shown == nil)
        #expect(delay == firstDelay)
    }

    @Test func `an idle connector recovers without any event`() {
        var recovery: Recovery = relapsed(after: .idle)
        let shown: [String?] = [10, 24, 25].map { (second: Int) in
            recovery.observe(.idle, at: .seconds(second))
        }
        let delay: Duration = recovery.fail("down", jitter: 1)
        #expect(shown == ["refused", "refused", nil])
        #expect(delay == firstDelay)
    }
}
