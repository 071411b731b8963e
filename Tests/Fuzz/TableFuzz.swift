// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshTable

/// The table reader, from bytes to records.
///
/// No input may trap, every record is valid JSON, and chunk boundaries make no difference.
enum TableFuzz {
    static func run(_ bytes: [UInt8]) {
        _ = FileFormat(start: bytes)
        var options = RecordOptions(key: ["k"])
        options.types.infers = bytes.count % 2 == 0
        options.isCounter = bytes.count % 7 == 0
        let whole = read(bytes, chunkSize: 4096, options: options)
        let pieces = read(bytes, chunkSize: 5 + bytes.count / 16, options: options)
        precondition(whole == pieces, "the result depends on the chunk size")

        let parts = bytes.split(separator: 10, maxSplits: 1)
        _ = CellFormat(code: parts.last?.string ?? "").text(
            of: parts.first ?? [], uses1904: options.types.infers)
        _ = CellText.unescaped(bytes)
        _ = CellText.column(of: bytes[...].string)
    }

    private static func read(_ bytes: [UInt8], chunkSize: Int, options: RecordOptions) -> (
        [ImportRecord], TableError?
    ) {
        func text(_ warnings: Warnings) -> ByteStream {
            var rest = bytes[...]
            let source: ByteStream = {
                defer { rest = rest.dropFirst(chunkSize) }
                return Array(rest.prefix(chunkSize))
            }
            return TextDecoder(source, encoding: nil, warnings: warnings).read
        }
        var found: [ImportRecord] = []
        do {
            let warnings = Warnings()
            let candidates = TableCandidate.delimited(
                text, fileExtension: "", options: TableOptions())
            let records: any RecordReader =
                try TextSyntax(of: { text(warnings) }, fileExtension: "") == .json
                ? JSONRecords(text(warnings), options: options, warnings: warnings)
                : TableRecords(
                    Table.detect(among: candidates, required: options.key), options: options,
                    warnings: warnings)
            while let record = try records.next() {
                if case .json(let json) = record.value {
                    precondition((try? StrictJSON.check(json)) != nil, "a record is not JSON")
                }
                found.append(record)
            }
            try (records as? TableRecords)?.finish()
            return (found, nil)
        } catch { return (found, error as? TableError) }
    }
}
