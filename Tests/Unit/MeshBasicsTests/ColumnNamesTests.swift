// SPDX-License-Identifier: Apache-2.0

import MeshBasics
import Testing

/// The wider results have more columns than slots, and the widest more than a byte can count.
@Test(arguments: [0, 10, 100, 300])
func `a column is found among any number of others`(others: Int) {
    let before = (0..<others).map { "before_\($0)" }
    let after = (0..<others).map { "after_\($0)" }
    let names = ColumnNames(["first"] + before + ["ID", "fifteen_letters"] + after + ["last"])
    #expect(names.index(of: "first") == 0)
    #expect(names.index(of: "id") == others + 1)
    #expect(names.index(of: "fifteen_letters") == others + 2)
    #expect(names.index(of: "last") == 2 * others + 3)
}

@Test func `a repeated name does not hide the other columns`() {
    let names = ColumnNames(["id", "body", "id", "version"])
    #expect(names.index(of: "body") == 1)
    #expect(names.index(of: "version") == 3)
}

@Test func `a repeated or a long name traps`() async {
    await #expect(processExitsWith: .failure) { _ = ColumnNames(["id", "ID"]).index(of: "id") }
    await #expect(processExitsWith: .failure) {
        _ = ColumnNames(["sixteen_letters_"]).index(of: "sixteen_letters_")
    }
}
