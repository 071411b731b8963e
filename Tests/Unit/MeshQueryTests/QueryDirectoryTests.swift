// SPDX-License-Identifier: Apache-2.0

import MeshQuery
import Testing

/// `QueryDirectory` finds the live queries that a write may affect without testing them all. Here
/// the write moves the open restaurant order `7/soup` at site `s8` from table 500 to table 600.
struct QueryDirectoryTests {
    private let state = FieldPath(list: nil, names: ["state"])
    private let table = FieldPath(list: nil, names: ["table"])

    private func row(table number: Int64) -> IndexedRow {
        var row = IndexedRow(key: "7/soup", site: "s8")
        row.fields[state] = IndexedRow.Field(Cell(.text("open"), .plain), kind: .text)
        row.fields[table] = IndexedRow.Field(Cell(.integer(number), .plain), kind: .number)
        return row
    }

    @Test("A write visits few of 1,000 queries that differ in a value, a prefix or a site")
    func visitsFew() {
        let change = IndexChange(
            key: "7/soup", site: "s8", before: [row(table: 500)], after: [row(table: 600)])
        // Registers 1,000 queries for open orders, which `vary` makes distinct by their ID.
        func check(finds expected: Set<Int>, _ vary: (inout Query, Int) -> Void) {
            var directory = QueryDirectory(of: "orders")
            for id in 0..<1000 {
                var query = Query("orders", at: .one("s8"))
                vary(&query, id)
                query.condition = .all([.field(state, .equals(.text("open"))), query.condition])
                directory.insert(id, QueryFootprint(query, words: []))
            }
            let found: Set<Int> = directory.candidates(for: change)
            // Two early queries may be registered under the state and the site that all share.
            #expect(found.isSuperset(of: expected) && found.count <= expected.count + 2)
            for id in 0..<1000 { directory.remove(id) }
            #expect(directory.isEmpty && directory.candidates(for: change).isEmpty)
        }
        check(finds: [500, 600]) { $0.condition = .field(table, .equals(.text("\($1)"))) }
        check(finds: [7]) { $0.condition = .field(.key, .begins("\($1)/")) }
        check(finds: [8]) { $0.sites = .one("s\($1)") }
    }
}
