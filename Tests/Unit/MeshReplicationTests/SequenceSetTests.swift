// SPDX-License-Identifier: Apache-2.0

import MeshReplication
import Testing

@Suite struct `A set of sequence numbers` {
    private func set(_ bits: UInt64) -> SequenceSet {
        SequenceSet((UInt64(1)...7).filter { bits >> ($0 - 1) & 1 == 1 }.map { $0...$0 })
    }

    @Test func `subtracts like a bit set`() {
        for one: UInt64 in 0..<128 {
            #expect(
                (UInt64(0)..<128).allSatisfy { set(one).subtracting(set($0)) == set(one & ~$0) })
        }
    }
}
