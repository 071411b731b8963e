// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import Testing

/// The PostgreSQL sink can copy JSON fields into typed columns.
/// `input(for:)` returns the text to store, or nil if the column cannot hold the value.
@Suite struct ColumnTypeTests {
    @Test func `a number is accepted if it is in range after rounding, but no integer is rounded`()
    {
        let price = ColumnType.fixed(precision: 3, scale: 2)
        // Try -11 to 11 in steps of 0.005, in exponent notation and with trailing zeros.
        for thousandths in stride(from: -11_000, through: 11_000, by: 5) {
            let integer: String? = thousandths % 1000 == 0 ? String(thousandths / 1000) : nil
            let fits: Bool = abs(thousandths) < 9995
            for text in ["\(thousandths)e-3", "\(Double(thousandths) / 1000)00"] {
                #expect(ColumnType.integer.input(for: text) == integer)
                #expect((price.input(for: text) != nil) == fits)
            }
        }
    }

    @Test(arguments: [
        "", "-", ".", "e", "1e", "1.2.3", " 1", "0x10", "Infinity", "1e9223372036854775807",
        "1900-02-29", "2026-00-01", "0000-01-01", "2026-06-30T23:59:60Z", "2026-01-01T00:00:00.Z",
        "2026-01-01T00:00:00+16:00",
    ])
    func `malformed input fits no type but text`(text: String) {
        let types: [ColumnType] = [
            .boolean, .bigint, .double, .numeric, .date, .timestamptz, .uuid,
        ]
        #expect(types.compactMap { $0.input(for: text) }.isEmpty)
    }

    @Test(arguments: [
        "id: text", "a: money", "a: 'numeric(2,3)'", "a: 'text; DROP TABLE x'", "a: {field: b}",
        "a: {field: 'b[].c', type: text}",
    ])
    func `an invalid column definition is rejected`(column: String) {
        let sink = "type: postgres, url: 'postgresql://db', namespaces: a, columns: {\(column)}"
        let error = #expect(throws: BridgeError.self) { try settings("sinks: {out: {\(sink)}}") }
        #expect(error?.description.contains("sinks.out.columns.") == true)
    }
}
