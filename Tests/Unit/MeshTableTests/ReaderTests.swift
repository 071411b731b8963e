// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import MeshTable

private func stream(_ bytes: [UInt8], chunkSize: Int) -> ByteStream {
    var rest = bytes[...]
    return {
        defer { rest = rest.dropFirst(chunkSize) }
        return Array(rest.prefix(chunkSize))
    }
}

/// The records of an input whose key is `k`, followed by its error, if any.
private func read(_ bytes: [UInt8], chunkSize: Int) -> [String] {
    func text(_ warnings: Warnings) -> ByteStream {
        TextDecoder(stream(bytes, chunkSize: chunkSize), encoding: nil, warnings: warnings).read
    }
    var found: [String] = []
    do {
        let (options, warnings) = (RecordOptions(key: ["k"]), Warnings())
        let candidates = TableCandidate.delimited(text, fileExtension: "", options: TableOptions())
        let records: any RecordReader =
            try TextSyntax(of: { text(warnings) }, fileExtension: "") == .json
            ? JSONRecords(text(warnings), options: options, warnings: warnings)
            : TableRecords(
                Table.detect(among: candidates, required: ["k"]), options: options,
                warnings: warnings)
        while case .json(let json) = try records.next()?.value { found.append(json[...].string) }
    } catch {
        let error = error as? TableError
        found.append("\(error?.line ?? 0): \(error?.message ?? "")")
    }
    return found
}

/// Tests how `meshctl import` turns CSV, TSV and JSON into records, including format detection.
///
/// The readers stream, so the input is also fed in tiny chunks that split characters and quotes.
@Suite struct ReaderTests {
    /// An input with the key column `k`, and its records as JSON. An error is `LINE: MESSAGE`.
    static let cases: [(String, [String])] = [
        (
            "k,v\r\n1,\"a\r\n\"\"b\"\"\"\r2,😀",
            [#"{"k":"1","v":"a\r\n\"b\""}"#, #"{"k":"2","v":"😀"}"#]
        ),
        // Padding and stray quotes.
        ("k, v\n1 , \"a, b \" \n", [#"{"k":"1","v":"a, b "}"#]),
        ("k,v\n1,\"a\" b\n", [#"{"k":"1","v":"\"a\" b"}"#]),
        ("k\tv\n1\t\"a\nb\"\n2\t\"c\n", [#"{"k":"1","v":"a\nb"}"#, #"{"k":"2","v":"\"c"}"#]),
        // Titles, repeated headers and totals are skipped, but a key called "total" is data.
        ("sep=;\nk;v\n1;a,b\n", [#"{"k":"1","v":"a,b"}"#]),
        ("By,k\nk,v,w\n1,2,3\nk,v,w\nTotal,,3\n", [#"{"k":"1","v":"2","w":"3"}"#]),
        ("k,v\ntotal,1\n", [#"{"k":"total","v":"1"}"#]),
        // Unnamed columns and trailing separators.
        (",k\n0,a\n", [#"{"":"0","k":"a"}"#]),
        ("k,v\n1,a,\n2,b,\n", [#"{"k":"1","v":"a"}"#, #"{"k":"2","v":"b"}"#]),
        ("k,v,w\n1,a,\n2,b,c,\n", [#"{"k":"1","v":"a","w":""}"#, "3: expected 3 fields, found 4"]),
        (
            "k,v,\n1,a,\n2,b,c\n",
            [#"{"k":"1","v":"a"}"#, "3: 'c' is in column 3, which has no name in the header"]
        ),
        // Malformed tables.
        ("k,v\n1,\"a\nb\"\n2,\"c\n", [#"{"k":"1","v":"a\nb"}"#, "4: unterminated quoted field"]),
        ("k,v,v\n", ["1: duplicate column 'v'"]),
        // JSON arrays.
        ("[{\"k\": \"a }\\\"\"},\n{\"k\":\n2}]", [#"{"k":"a }\""}"#, #"{"k":2}"#]),
        (
            "[{\"k\":1}",
            [#"{"k":1}"#, "1: the JSON array is not closed; the file may be truncated"]
        ),
        ("[{\"k\":1 2}]", ["1: not a JSON object: byte 7: expected ','"]),
    ]

    @Test(arguments: cases)
    func `gives the same records for any encoding and chunk size`(text: String, expected: [String])
    {
        var utf16: [UInt8] = [0xfe, 0xff]
        for unit in text.utf16 { utf16 += [UInt8(unit >> 8), UInt8(unit & 0xff)] }
        let marked: [UInt8] = [0xef, 0xbb, 0xbf] + Array(text.utf8)
        for bytes in [Array(text.utf8), marked, utf16] {
            for size in [1, 2, 3, 7, 1000] { #expect(read(bytes, chunkSize: size) == expected) }
        }
    }

    @Test func `reports mixed encodings at their line`() {
        let bytes = Array("k\né\n".utf8) + [0xe9, 10]
        #expect(
            read(bytes, chunkSize: 100) == [#"{"k":"é"}"#, "3: not valid UTF-8 (see --encoding)"])
    }
}
