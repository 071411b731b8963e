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

/// `Liveness` decides for one link when to ping the peer, and when silence means that it is dead.
@Suite struct `The liveness check of a link` {
    @Test func `allows longer silence within a site, unless a ping is unanswered`() {
        var random = SeededGenerator(seed: 1)
        var liveness = Liveness(now: start)
        let late = start.advanced(by: tuning.silenceMax + .seconds(1))
        #expect(liveness.closeReason(isSameSite: false, tuning, now: late) == .timedOut)
        #expect(liveness.closeReason(isSameSite: true, tuning, now: late) == nil)
        let ping = liveness.takeDuePing(
            isSameSite: true, tuning, &random, now: start.advanced(by: .seconds(1)))
        #expect(ping != nil)
        #expect(liveness.closeReason(isSameSite: true, tuning, now: late) == .halfOpen)
        #expect(
            liveness.takeDuePing(isSameSite: true, tuning, &random, now: late) == nil,
            "a ping is pending")
        // A pong counts only if it repeats the ping's number.
        #expect(!value(liveness.receivedPong((ping ?? 0) &+ 1, now: late)))
        #expect(value(liveness.receivedPong(ping ?? 0, now: late)))
        #expect(liveness.roundTrip == late.since(start) - .seconds(1))
    }

    @Test func `pings a silent peer often, and an active one only to measure the round trip`() {
        var random = SeededGenerator(seed: 1)
        var pings: [Bool: Int] = [:]
        for isHeard in [true, false] {
            var liveness = Liveness(now: start)
            for tenth in 1...6000 {
                let now = start.advanced(by: .milliseconds(100 * tenth))
                if isHeard, tenth.isMultiple(of: 20) { liveness.receivedMessage(now: now) }
                if let ping = liveness.takeDuePing(isSameSite: false, tuning, &random, now: now) {
                    pings[isHeard, default: 0] += 1
                    liveness.receivedMessage(now: now)
                    #expect(value(liveness.receivedPong(ping, now: now)))
                }
                #expect(liveness.closeReason(isSameSite: false, tuning, now: now) == nil)
            }
        }
        // In ten minutes, an active peer is pinged about every 18 s, and a silent one every 3 s.
        #expect((28...43).contains(pings[true] ?? 0))
        #expect((166...250).contains(pings[false] ?? 0))
    }

    @Test(arguments: [(60, false, 17), (2000, false, 81), (60, true, nil)] as [(Int, Bool, Int?)])
    func `takes longer to doubt a slow link, and never doubts a metered one`(
        roundTripMilliseconds: Int, isMetered: Bool, expectedSecond: Int?
    ) {
        var random = SeededGenerator(seed: 1)
        var liveness = Liveness(
            estimatedRoundTrip: .milliseconds(roundTripMilliseconds), now: start)
        liveness.isMetered = isMetered
        let pinged: Instant = start.advanced(by: tuning.idlePingInterval)
        #expect(!liveness.isFailing(tuning, now: start.advanced(by: .seconds(200))), "not pinged")
        _ = liveness.takeDuePing(isSameSite: false, tuning, &random, now: pinged)
        let second: Int? = (15...200).first {
            liveness.isFailing(tuning, now: start.advanced(by: .seconds($0)))
        }
        #expect(second == expectedSecond)
    }

    @Test func `clamps the clock offset to a century`() {
        var liveness = Liveness(now: start)
        liveness.receivedClock(.max, ours: 0)
        #expect(liveness.clockOffset == .milliseconds(3_155_760_000_000))
        liveness.receivedClock(0, ours: .max)
        #expect(liveness.clockOffset == .milliseconds(-3_155_760_000_000))
    }
}
