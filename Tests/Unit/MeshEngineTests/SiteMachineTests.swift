// SPDX-License-Identifier: Apache-2.0

import MeshCore
@testable import MeshEngine
import MeshMembership
import MeshStore
import MeshTesting
import MeshTrust
import Testing

private let start = Instant(nanoseconds: 0)
/// The macro of expectations calls nothing that mutates by itself.
private func value(_ result: Bool) -> Bool { result }
private let tuning = EngineTuning()

@Suite struct `A name` {
    @Test func `is held by the newest ticket, whoever shows it first`() throws {
        let mesh = try TestMesh()
        let old = mesh.identity("till").certificate
        let new = mesh.identity("till").certificate
        try #require(old.node != new.node)
        let isOldEarlier =
            old.ticket.serial == new.ticket.serial
            ? old.node < new.node
            : old.ticket.serial.lexicographicallyPrecedes(new.ticket.serial)
        let (first, last) = isOldEarlier ? (old, new) : (new, old)
        var holders = NameHolders()
        #expect(holders.claim(first) == .init())
        #expect(holders.claim(last) == .init(loser: first.node))
        #expect(holders.claim(first) == .init(loser: first.node))
        #expect(holders.successor(of: first) == last.node)
        #expect(holders.successor(of: last) == nil)
    }

    @Test func `goes back to who had it before once its holder has it no more`() throws {
        let mesh = try TestMesh()
        let boxes = (0..<3).map { _ in mesh.identity("till").certificate }
            .sorted { $0.ticket.serial.lexicographicallyPrecedes($1.ticket.serial) }
        let (first, second, last) = (boxes[0], boxes[1], boxes[2])
        var holders = NameHolders()
        for box in boxes { _ = holders.claim(box) }
        #expect(holders.release(last.node) == second.node)
        #expect(holders.release(last.node) == nil)
        #expect(holders.claim(second, isCancelled: true) == .init(heir: first.node))
        #expect(holders.claim(first) == .init())
        #expect(holders.successor(of: first) == nil)
        #expect(holders.name(of: second.node) == nil)
        #expect(holders.hasName(first.node) && !holders.hasName(second.node))
    }

    @Test func `is free for another box once its own has another name`() throws {
        let mesh = try TestMesh()
        let key = TestMesh.key(7, 7)
        let old = mesh.identity("till-1", key: key).certificate
        let renamed = mesh.identity("till-2", key: key).certificate
        let other = mesh.identity("till-1").certificate
        for order in [[old, renamed, other], [renamed, old, other], [old, renamed, other, old]] {
            var holders = NameHolders()
            #expect(order.allSatisfy { holders.claim($0) == .init() })
            #expect(holders.successor(of: renamed) == nil)
            #expect(holders.successor(of: other) == nil)
        }
    }
}

@Suite struct `A host's clock` {
    @Test func `is wrong only where most of at least two peers say so`() {
        var clock = HostClock()
        #expect(clock.judge([.seconds(9000)]) == nil)
        #expect(clock.judge([.seconds(9000), .zero]) == nil)
        #expect(clock.judge([.seconds(9000), .seconds(9001), .zero]) == .zero - .seconds(9000))
        #expect(clock.judge([.seconds(9000), .seconds(9001), .zero]) == nil, "it is said once")
        #expect(clock.judge([.zero, .zero]) == .zero)
    }
}

@Suite struct `A link's life` {
    @Test func `ends in silence, later for a neighbour, who must answer a ping`() {
        var entropy = SeededGenerator(seed: 1)
        var far = Liveness(now: start)
        let late = start.advanced(by: tuning.silenceMax + .seconds(1))
        #expect(far.verdict(isNear: false, tuning, now: late) == .silence)
        #expect(far.verdict(isNear: true, tuning, now: late) == nil)
        let ping = far.ping(isNear: true, tuning, &entropy, now: start.advanced(by: .seconds(1)))
        #expect(ping != nil)
        #expect(far.verdict(isNear: true, tuning, now: late) == .endGone)
        #expect(far.ping(isNear: true, tuning, &entropy, now: late) == nil, "one is out")
        #expect(!value(far.pong((ping ?? 0) &+ 1, now: late)))
        #expect(value(far.pong(ping ?? 0, now: late)))
        #expect(far.roundTrip == late.since(start) - .seconds(1))
    }

    @Test func `pings a peer that is silent, and one that is heard for the round trip alone`() {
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

    @Test func `knows a difference of clocks up to a century`() {
        var life = Liveness(now: start)
        life.clock(.max, ours: 0)
        #expect(life.clockOffset == .milliseconds(3_155_760_000_000))
        life.clock(0, ours: .max)
        #expect(life.clockOffset == .milliseconds(-3_155_760_000_000))
    }
}

@Suite struct `A link` {
    @Test func `judges so many certificates as nodes that were asked for can have`() {
        var all = Introductions()
        let node: NodeID = TestMesh.bytes(1, 1)
        #expect(!value(all.came()))
        all.want(node, atMost: 2)
        all.want(node, atMost: 2)
        #expect(value(all.came()))
        all.judged(node)
        #expect(all.hasShown(node))
        // A box that was enrolled again has a second one, which may be the one that counts.
        #expect(value(all.came()))
        all.judged(node)
        #expect(!value(all.came()))
        #expect(value(all.asked(limit: 1)))
        #expect(!value(all.asked(limit: 1)))
        all.shown()
        #expect(value(all.asked(limit: 1)))
    }
}
