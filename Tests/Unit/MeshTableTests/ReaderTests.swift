// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import MeshTable
@testable import MeshTableIO

private func stream(_ bytes: [UInt8], chunkSize: Int) -> ByteStream {
    var rest = bytes[...]
    return {
        defer { rest = rest.dropFirst(chunkSize) }
        return Array(rest.prefix(chunkSize))
    }
}

/// The records of an input whose key is `k`, followed by its error, if any.
private func read(_ bytes: [UInt8], chunkSize: Int, layout: TableOptions = TableOptions())
    -> [String]
{
    func text() throws -> ByteStream {
        let decoder = try TextDecoder(
            stream(bytes, chunkSize: chunkSize), encoding: layout.encoding)
        // The decoder joins the first chunks, so they are split again.
        var rest: Bytes = []
        return {
            if rest.isEmpty { rest = try decoder.read()[...] }
            defer { rest = rest.dropFirst(chunkSize) }
            return Array(rest.prefix(chunkSize))
        }
    }
    var found: [String] = []
    do {
        let (options, warnings) = (RecordOptions(key: ["k"]), Warnings())
        let candidates = TableCandidate.delimited(text, fileExtension: "", options: layout)
        let records: any RecordReader =
            try TextSyntax(of: text, fileExtension: "") == .json
            ? JSONRecords(text(), options: options, warnings: warnings)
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
        (
            "k,v,v\n",
            ["1: duplicate column 'v'; --number-columns adds _2, _3 and so on to repeated names"]
        ),
        (
            "k,v\n1\n",
            ["2: expected 2 fields, found 1; if only the last fields are missing, give --pad-rows"]
        ),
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

    @Test(arguments: [1, 3, 1_000_000])
    func `decodes characters that chunks split, and text that grows`(chunkSize: Int) throws {
        let samples: [(encoding: String, bytes: [UInt8], text: String)] = [
            ("utf8", Array("é😀".utf8), "é😀"),
            ("utf16be", [0, 0xe9, 0xd8, 0x3d, 0xde, 0], "é😀"),
            ("shift_jis", [0x95, 0x5c, 0x5c, 0x7e], "表\\~"),
            ("latin1", [0x80], "€"),
        ]
        let count: Int = chunkSize > 3 ? 100_000 : 600
        for (encoding, bytes, text) in samples {
            let input = Array(repeatElement(bytes, count: count).joined())
            let decoder = try TextDecoder(stream(input, chunkSize: chunkSize), encoding: encoding)
            let found: [UInt8] = try readStart(of: decoder.read, count: .max)
            let isSame: Bool = found.elementsEqual(String(repeating: text, count: count).utf8)
            #expect(isSame, "\(encoding)")
        }
    }

    @Test(arguments: [1, 3, 65_536], ["windows-1250", "latin1"])
    func `notices UTF-8 under the name of a code page`(chunkSize: Int, encoding: String) throws {
        func isAmbiguous(_ input: [UInt8]) throws -> Bool {
            let decoder = try TextDecoder(stream(input, chunkSize: chunkSize), encoding: encoding)
            _ = try readStart(of: decoder.read, count: .max)
            return decoder.isAmbiguous
        }
        let plain = Array(String(repeating: "tea\n", count: 300).utf8)
        for count in [1, 3000] {
            let accented = Array(String(repeating: "café\n", count: count).utf8)
            #expect(try isAmbiguous(plain + accented))
        }
        #expect(try !isAmbiguous(plain))
        // Two letters of a code page can be one of UTF-8 by chance.
        #expect(try !isAmbiguous([0xc4, 0xa7, 0x20, 0xe9]))
    }

    /// The text before an invalid byte, and the byte's line.
    static let starts: [(String, Int)] = [
        ("", 1), ("Title\n", 2), ("k\né\n", 3), ("k\r1\r", 3), ("k\r\n\"a\r\nb", 3),
        ("{\"k\":1}\n{\"k\":\"", 2), ("k\n" + String(repeating: "é\n", count: 3000), 3002),
    ]

    @Test(arguments: starts)
    func `reports an invalid byte at its line`(before: String, line: Int) {
        let sequences: [[UInt8]] = [[0xe9, 10], [0xc3], [0xed, 0xa0, 0x80]]
        for size in [1, 1000] {
            for invalid in sequences {
                let error: String = read(Array(before.utf8) + invalid, chunkSize: size).last ?? ""
                #expect(error.hasPrefix("\(line): not valid UTF-8; give the file's --encoding"))
            }
        }
    }

    @Test func `skips white space before a byte-order mark, and counts its lines`() {
        let bytes = Array("\n\t\u{feff}k\tv\n1\té\n2\ta\tb\n".utf8)
        var layout = TableOptions()
        layout.encoding = "windows-1252"
        let expected: [String] = [#"{"k":"1","v":"é"}"#, "4: expected 2 fields, found 3"]
        #expect(read(bytes, chunkSize: 1, layout: layout) == expected)
    }

    static let irregular: [(String, [String])] = [
        (
            "k,v,w\n1\n2,a\n3,a,b,c\n",
            [
                #"{"k":"1","v":"","w":""}"#, #"{"k":"2","v":"a","w":""}"#,
                "4: expected 3 fields, found 4",
            ]
        ),
        (
            "\tk\tv\n1\ta\n",
            [
                "2: expected 3 fields, found 2; remove the separator before the header, or name the first column"
            ]
        ),
        (
            "k,v,V,v_2,v\n1,a,b,c,d\nk,v,V,v_2,v\n",
            [#"{"k":"1","v":"a","V_3":"b","v_2":"c","v_4":"d"}"#]
        ),
    ]

    @Test(arguments: irregular)
    func `pads rows and numbers columns on request`(text: String, expected: [String]) {
        var layout = TableOptions()
        (layout.padsRows, layout.numbersColumns) = (true, true)
        #expect(read(Array(text.utf8), chunkSize: 1000, layout: layout) == expected)
    }
}
