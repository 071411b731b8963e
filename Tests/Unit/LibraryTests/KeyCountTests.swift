// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import MeshCLI

/// `meshctl import` uses `KeyCount`, which spills to temporary files, to warn of repeated keys. The
/// test adds distinct keys and then repeats every hundredth. `first` is the row of the first
/// repeat, and `firstChange` that of the first repeat with a different value.
@Suite struct `The count of duplicate keys in an imported file` {
    @Test(arguments: [0, 5000, 300_000])
    func `is correct whether or not the keys fit in memory`(rows: Int) throws {
        var count = KeyCount()
        for row in 0..<rows { count.add(Array("key \(row)".utf8)) }
        for row in stride(from: 0, to: rows, by: 100) { count.add(Array("key \(row)".utf8)) }
        let repeats = try count.repeats()
        #expect(repeats.count == rows / 100)
        #expect(repeats.first == (rows == 0 ? nil : rows) && repeats.firstChange == nil)
    }
}
