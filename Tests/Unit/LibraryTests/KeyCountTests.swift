// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import MeshCLI

/// `meshctl import` uses `KeyCount`, which spills to temporary files, to find repeated keys.
@Suite struct `The count of duplicate keys in an imported file` {
    /// The test adds distinct keys and then repeats every hundredth.
    @Test(arguments: [0, 5000, 300_000])
    func `is correct whether or not the keys fit in memory`(rows: Int) throws {
        var count = KeyCount()
        for row in Array(0..<rows) + Array(stride(from: 0, to: rows, by: 100)) {
            count.add(Array("key \(row)".utf8), value: [1], line: row)
        }
        let repeats = try count.repeats()
        #expect(repeats.all.count == rows / 100)
        #expect(repeats.all.first?.row == (rows == 0 ? nil : rows))
        #expect(repeats.changed.first == nil)
    }

    @Test func `compares each row with the previous one of its key, across blocks`() throws {
        var count = KeyCount()
        for row in 0..<5000 {
            count.add(
                [7], value: [row < 4096 ? 1 : 2], line: row + 2)
        }
        let repeats = try count.repeats()
        #expect(repeats.all.count == 4999)
        #expect(repeats.changed.count == 1)
        #expect(repeats.changed.first == KeyCount.Repeat(row: 4096, line: 4098, earlierLine: 4097))
    }
}
