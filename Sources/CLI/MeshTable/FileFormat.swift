// SPDX-License-Identifier: Apache-2.0

/// The kind of an input, detected from its first bytes.
package enum FileFormat: Equatable {
    case text, gzip, zip
    /// A format that is recognised but not read, named with its article.
    case unsupported(String)

    private static let signatures: [(bytes: [UInt8], format: FileFormat)] = [
        ([0x1f, 0x8b], .gzip),
        ([0x50, 0x4b, 3, 4], .zip),
        ([0x50, 0x4b, 5, 6], .zip),
        (
            [0xd0, 0xcf, 0x11, 0xe0],
            .unsupported("an Excel 97-2003 (xls) or password-protected Office file")
        ),
        ([0x28, 0xb5, 0x2f, 0xfd], .unsupported("a zstd archive")),
        ([0xfd, 0x37, 0x7a, 0x58, 0x5a], .unsupported("an xz archive")),
        ([0x37, 0x7a, 0xbc, 0xaf], .unsupported("a 7z archive")),
        (Array("Rar!\u{1a}".utf8), .unsupported("a RAR archive")),
        (Array("%PDF-".utf8), .unsupported("a PDF document")),
        (Array("{\\rtf".utf8), .unsupported("an RTF document")),
        (Array("PAR1\u{15}".utf8), .unsupported("a Parquet file")),
        (Array("SQLite format 3\0".utf8), .unsupported("an SQLite database")),
        ([0xff, 0xfe, 0, 0], .unsupported("UTF-32 text")),
        ([0, 0, 0xfe, 0xff], .unsupported("UTF-32 text")),
        ([0x89, 0x50, 0x4e, 0x47], .unsupported("a PNG image")),
        ([0xff, 0xd8, 0xff], .unsupported("a JPEG image")),
    ]

    /// - Parameter start: the first 512 bytes or more.
    package init(start: [UInt8]) {
        if let known = Self.signatures.first(where: { start.starts(with: $0.bytes) }) {
            self = known.format
        } else if start.starts(with: "BZh".utf8), start.dropFirst(4).starts(with: "1AY&SY".utf8) {
            self = .unsupported("a bzip2 archive")
        } else if start.dropFirst(257).starts(with: "ustar".utf8) {
            self = .unsupported("a tar archive")
        } else {
            self = .text
        }
    }

    package static func unsupportedError(of name: String) -> TableError {
        TableError("this is \(name), which cannot be read; use CSV, TSV, JSON or xlsx")
    }
}

package enum TextSyntax {
    case delimited, json

    /// - Parameter input: UTF-8 text.
    package init(of input: ByteInput, fileExtension: String) throws {
        let stream = try input()
        var start: [UInt8] = []
        // An encoding error is reported later, with its line.
        for _ in 0..<64 where start.count < 64 {
            start += ((try? stream()) ?? []).lazy.filter { !$0.isSpace && !$0.isLineBreak }.prefix(
                64)
        }
        let text = start[...].string.lowercased()
        if ["<?xml", "<!doctype", "<html", "<table"].contains(where: text.hasPrefix) {
            throw FileFormat.unsupportedError(of: "an XML or HTML document")
        }
        let isJSON =
            ["json", "ndjson", "jsonl"].contains(fileExtension)
            || ["{\"", "[{", "[["].contains(where: text.hasPrefix) || text == "[]"
        self = isJSON ? .json : .delimited
    }
}

/// Reads at least `count` bytes, unless the stream ends first.
package func readStart(of stream: ByteStream, count: Int) throws -> [UInt8] {
    var bytes: [UInt8] = []
    while bytes.count < count {
        let chunk = try stream()
        if chunk.isEmpty { break }
        bytes += chunk
    }
    return bytes
}
