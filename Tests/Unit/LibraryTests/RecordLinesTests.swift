// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshAPI
import MeshClient
import Testing

@Suite struct `A page of records as lines` {
    private let records: [RecordView]
    private let page: [UInt8]

    init() {
        let values: [String] = [#"{"a":["]}\\",{"value":1}],"written_ms":2}"#, "\n[1, 2] ", "7"]
        let others: [[UInt8]] = [Array(0...127), [0xFF], [], Array(#","value":\"#.utf8)]
        records = (values.map { Array($0.utf8) } + others).enumerated().map { number, body in
            var record = RecordView(
                scope: "menu@all", key: "é\"\(number)", contentType: number < 2 ? "a/b" : "a/bc",
                body: body, etag: "e", deleted: false, author: "a", sequence: 1, writtenMs: 2,
                siblings: 0, cursor: "c")
            record.isJSON = number < values.count
            return record
        }
        var writer = JSONWriter()
        RecordsView(records: records, next: "é\"6", cursor: "c").write(to: &writer)
        page = writer.bytes
    }

    @Test func `equals its records encoded one by one`() throws {
        let lines = try RecordLines(page: page, counting: "a/b")
        let expected: [UInt8] = try records.flatMap { Array(try MeshJSON.encode($0)) + [10] }
        #expect(lines.bytes == expected)
        #expect(lines.count == 7 && lines.countOfType == 2 && lines.next == "é\"6")
    }

    @Test func `is refused if it is truncated or has a control character`() {
        for offset in page.indices {
            var changed: [UInt8] = page
            changed[offset] = 0x1B
            for bytes in [changed, Array(page[..<offset])] {
                #expect(throws: ClientError.self) { try RecordLines(page: bytes, counting: "") }
            }
        }
    }
}
