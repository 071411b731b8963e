// SPDX-License-Identifier: Apache-2.0

import MeshIndex
import MeshQuery
import Testing

@Suite struct `Built-in fields` {
    private func index(_ fields: String) throws -> IndexDefinition {
        try IndexDefinition(decoding: Array("{\"fields\":[\(fields)]}".utf8))
    }

    private func values(_ fields: String, writer: String?) throws -> [Scalar] {
        let extractor = FieldExtractor(try index(fields), metadata: IndexDefinition.metadata)
        let body: [UInt8] = Array(#"{"_writer":"forged","_written_ms":[1]}"#.utf8)
        return extractor.extract(body, writtenMs: 7, writer: writer).fields.map(\.value)
    }

    private func obstacle(_ sql: String, _ fields: String = #""in[].x""#) throws -> String? {
        try SQLRehearsal.obstacle(to: sql, parameterCount: 0, over: ["sales": try index(fields)])
    }

    @Test func `do not come from the value`() throws {
        let signed: [Scalar] = try values("", writer: "till")
        let unsigned: [Scalar] = try values("", writer: nil)
        #expect(signed == [.null, .integer(7), .text("till")])
        #expect(unsigned == [.null, .integer(7), .null])
    }

    @Test func `give way to a declared field of the same name`() throws {
        let found: [Scalar] = try values(#""_writer""#, writer: "till")
        #expect(found == [.null, .text("forged"), .integer(7)])
    }

    @Test(arguments: [
        "SELECT _key, _site, _value, _written_ms FROM sales WHERE _writer = caller()",
        "SELECT x FROM sales_in s WHERE s._WRITER = caller_name()",
        // These can be prepared only while `*` has three columns.
        "SELECT * FROM sales UNION SELECT 1, 2, 3",
        "SELECT * FROM sales UNION SELECT 1, 2, '_writer' AS _written_ms",
    ])
    func `are columns only for a statement that needs them`(sql: String) throws {
        let reason: String? = try obstacle(sql)
        #expect(reason == nil)
    }

    @Test func `must supply the writer of a statement that uses its caller`() throws {
        let sql: String = "SELECT key FROM sales WHERE _writer = caller()"
        let refusal: String? = try obstacle(sql, #""_Writer""#)
        let plainUse: String? = try obstacle("SELECT _writer FROM sales", #""_writer""#)
        #expect(refusal?.hasPrefix("the index of sales declares '_Writer'") == true)
        #expect(plainUse == nil)
    }
}
