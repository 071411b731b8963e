// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import Testing

/// A receipt reports which erasures (orders to destroy keys) a server has carried out. It lists the
/// 16 newest by ID and covers the older ones with one hash, so the cases straddle that boundary.
@Suite struct ErasureReceiptTests {
    private let all = (0..<40).map { Hex.encode([UInt8](repeating: $0, count: 16)) }

    @Test(arguments: [1, 16, 17, 39])
    func `confirms exactly the erasures that were done`(count: Int) throws {
        let done = Array(all.suffix(count))
        let receipt = try ErasureReceipt(decoding: ErasureReceipt(.scrubbed, for: done).encoded)
        #expect(receipt.confirmed(among: all) == Set(done))
    }

    @Test(arguments: [0, 5, 15, 16, 17, 39])
    func `never confirms an erasure that the server missed`(missed: Int) {
        let receipt = ErasureReceipt(.scrubbed, for: all.filter { $0 != all[missed] })
        #expect(!receipt.confirmed(among: all).contains(all[missed]))
    }
}
