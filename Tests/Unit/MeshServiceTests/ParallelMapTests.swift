// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Mesh

@Suite("Dividing work among the cores") struct ParallelMapTests {
    @Test(arguments: [0, 1, 16, 5000])
    func `returns each value at its item's position, also if it is nil`(count: Int) {
        let items: [Int] = Array(0..<count)
        let transform: @Sendable (Int) -> Int? = { $0.isMultiple(of: 3) ? nil : -$0 }
        let values: [Int?] = ParallelMap(cores: 8).map(items, sparingCore: false, transform)
        let expected: [Int?] = items.map(transform)
        #expect(values == expected)
    }

    @Test func `keeps a few items on the calling thread, and can spare a core`() {
        #expect(ParallelMap(cores: 8).threads(for: 15, sparingCore: false) == 1)
        #expect(ParallelMap(cores: 8).threads(for: 4096, sparingCore: false) == 8)
        #expect(ParallelMap(cores: 8).threads(for: 4096, sparingCore: true) == 7)
        #expect(ParallelMap(cores: 1).threads(for: 4096, sparingCore: true) == 1)
    }
}
