// SPDX-License-Identifier: Apache-2.0

/// Reads the text format that `COPY TO` writes.
package enum CopyText {
    private static let backslash = UInt8(ascii: "\\")

    /// Splits a line, which includes its line feed.
    package static func row(_ line: [UInt8]) -> [ColumnValue] {
        line.dropLast().split(separator: UInt8(ascii: "\t"), omittingEmptySubsequences: false).map(
            value)
    }

    private static func value(_ field: ArraySlice<UInt8>) -> ColumnValue {
        guard field.contains(backslash) else { return .text(field) }
        if field.elementsEqual(#"\N"#.utf8) { return .null }
        var text: ArraySlice<UInt8> = []
        var bytes = field.makeIterator()
        while let byte = bytes.next() {
            text.append(byte == backslash ? unescaped(bytes.next() ?? byte) : byte)
        }
        return .text(text)
    }

    private static func unescaped(_ byte: UInt8) -> UInt8 {
        switch Unicode.Scalar(byte) {
        case "b": 8
        case "t": 9
        case "n": 10
        case "v": 11
        case "f": 12
        case "r": 13
        default: byte
        }
    }
}
