// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import MeshEngine

/// A server decides from its peers' clock offsets whether its own clock is wrong. It trusts the
/// centre most, then a neighbour that relays the centre's time, and then a majority of the rest.
@Suite struct `The verdict on a clock` {
    private typealias Witness = ClockVerdict.Witness

    private let hour = Duration.seconds(3600)

    private func peer(_ offset: Duration, _ rank: Witness.Rank = .other, site: String = "s1")
        -> Witness
    {
        Witness(offset: offset, site: site, rank: rank)
    }

    private func status(_ witnesses: [Witness], isCentral: Bool = false) -> ClockStatus {
        var verdict = ClockVerdict()
        verdict.update(witnesses, isCentral: isCentral, isComplete: true)
        return verdict.status
    }

    @Test func `follows the centre, then a server linked to it`() {
        #expect(status([peer(hour, .central), peer(.zero), peer(.zero)]) == .wrong(hour))
        #expect(status([peer(.zero, .central), peer(hour, .relay)]) == .confirmed)
        #expect(status([peer(hour, .relay), peer(.zero)]) == .wrong(hour))
    }

    @Test func `needs two agreeing peers to call it wrong without the centre's time`() {
        #expect(status([]) == .unconfirmed)
        #expect(status([peer(hour)]) == .disputed(hour))
        #expect(status([peer(hour), peer(.zero - hour)]) == .disputed(hour))
        #expect(status([peer(hour), peer(hour)]) == .wrong(hour))
    }

    @Test func `lets two sites overrule the centre, but not one`() {
        #expect(status([peer(hour), peer(hour)], isCentral: true) == .disputed(hour))
        #expect(status([peer(hour), peer(hour, site: "s2")], isCentral: true) == .wrong(hour))
    }

    @Test func `waits for the centre, and keeps its verdict through an outage`() {
        var verdict = ClockVerdict()
        verdict.update([peer(.zero)], isCentral: false, isComplete: false)
        #expect(verdict.status == .unchecked)
        verdict.update([peer(hour, .central)], isCentral: false, isComplete: false)
        verdict.update([peer(.zero)], isCentral: false, isComplete: true)
        #expect(verdict.error == hour)
    }
}

@Suite struct `A host's clock` {
    @Test func `is corrected only by a majority of at least two peers`() {
        var clock = HostClock()
        // Each call takes one clock offset per peer. It returns the new correction, or nil if the
        // correction has not changed.
        #expect(clock.updateCorrection([.seconds(9000)]) == nil)
        #expect(clock.updateCorrection([.seconds(9000), .zero]) == nil)
        #expect(
            clock.updateCorrection([.seconds(9000), .seconds(9001), .zero]) == .zero
                - .seconds(9000))
        #expect(
            clock.updateCorrection([.seconds(9000), .seconds(9001), .zero]) == nil, "unchanged")
        #expect(clock.updateCorrection([.zero, .zero]) == .zero)
    }
}
