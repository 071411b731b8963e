// SPDX-License-Identifier: Apache-2.0

import MeshCore
@testable import MeshEngine
import MeshMembership
import MeshStore
import MeshTesting
import MeshTrust
import Testing

private let start = Instant(nanoseconds: 0)
/// Wraps a mutating call, which `#expect` cannot make directly.
private func value(_ result: Bool) -> Bool { result }
private let tuning = EngineTuning()

@Suite struct `The liveness check of a link` {
    @Test func `allows longer silence within a site, unless a ping is unanswered`() {
        var entropy = SeededGenerator(seed: 1)
        var far = Liveness(now: start)
        let late = start.advanced(by: tuning.silenceMax + .seconds(1))
        #expect(far.verdict(isNear: false, tuning, now: late) == .silence)
        #expect(far.verdict(isNear: true, tuning, now: late) == nil)
        let ping = far.ping(isNear: true, tuning, &entropy, now: start.advanced(by: .seconds(1)))
        #expect(ping != nil)
        #expect(far.verdict(isNear: true, tuning, now: late) == .endGone)
        #expect(far.ping(isNear: true, tuning, &entropy, now: late) == nil, "a ping is pending")
        #expect(!value(far.pong((ping ?? 0) &+ 1, now: late)))
        #expect(value(far.pong(ping ?? 0, now: late)))
        #expect(far.roundTrip == late.since(start) - .seconds(1))
    }

    @Test func `pings a silent peer often, and an active one only to measure the round trip`() {
        var entropy = SeededGenerator(seed: 1)
        var pings: [Bool: Int] = [:]
        for isHeard in [true, false] {
            var life = Liveness(now: start)
            for tenth in 1...6000 {
                let now = start.advanced(by: .milliseconds(100 * tenth))
                if isHeard, tenth.isMultiple(of: 20) { life.heard(now: now) }
                if let ping = life.ping(isNear: false, tuning, &entropy, now: now) {
                    pings[isHeard, default: 0] += 1
                    life.heard(now: now)
                    #expect(value(life.pong(ping, now: now)))
                }
                #expect(life.verdict(isNear: false, tuning, now: now) == nil)
            }
        }
        #expect((28...43).contains(pings[true] ?? 0))
        #expect((166...250).contains(pings[false] ?? 0))
    }

    @Test func `clamps the clock offset to a century`() {
        var life = Liveness(now: start)
        life.clock(.max, ours: 0)
        #expect(life.clockOffset == .milliseconds(3_155_760_000_000))
        life.clock(0, ours: .max)
        #expect(life.clockOffset == .milliseconds(-3_155_760_000_000))
    }
}
