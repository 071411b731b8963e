// SPDX-License-Identifier: Apache-2.0

import MeshCore
import Testing

/// A timestamp has 48 bits of milliseconds since 1970, followed by a 16-bit counter. The wall time
/// 1_800_000_000_000 is in the year 2027, and 4_102_444_800_000 is in 2100.
@Suite struct `A hybrid clock` {
    @Test func `keeps rising when the wall clock steps back a little`() {
        let first = HybridTime(0).next(wall: 1_800_000_000_000)
        let second = first.next(wall: 1_800_000_000_000 - HybridTime.leadMax)
        #expect(second > first)
    }

    @Test func `follows a wall clock that is corrected after being years ahead`() {
        let wrong = HybridTime(0).next(wall: 4_102_444_800_000)
        let corrected = wrong.next(wall: 1_800_000_000_000)
        #expect(corrected.milliseconds == 1_800_000_000_000)
        #expect(corrected.next(wall: 1_800_000_000_000) > corrected)
    }

    @Test func `does not overflow at the maximum value`() {
        #expect(HybridTime(.max).next(wall: .max).milliseconds == .max >> 16)
        #expect(HybridTime(.max).next(wall: 0) == HybridTime(0))
    }
}
