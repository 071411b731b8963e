// SPDX-License-Identifier: Apache-2.0

/// Encodes rows as CSV (RFC 4180).
package struct CSVWriter: Sendable {
    /// Whether text that a spreadsheet would evaluate gets a leading apostrophe.
    package let escapesFormulas: Bool

    package init(escapesFormulas: Bool) { self.escapesFormulas = escapesFormulas }

    package func append(_ row: [Scalar], to bytes: inout [UInt8]) {
        let start = bytes.count
        for (index, value) in row.enumerated() {
            if index > 0 { bytes.append(UInt8(ascii: ",")) }
            if case .text(let text) = value {
                append(text, to: &bytes)
            } else {
                bytes += value.plainText.utf8
            }
        }
        // Quote a lone empty field, because readers skip an empty line.
        if bytes.count == start { bytes += "\"\"".utf8 }
        bytes += "\r\n".utf8
    }

    private func append(_ text: String, to bytes: inout [UInt8]) {
        // Some spreadsheets also split at semicolons and tabs, which could expose a formula.
        let needsQuotes = text.utf8.contains { $0 < 0x20 || $0 == 0x22 || $0 == 0x2c || $0 == 0x3b }
        if needsQuotes { bytes.append(0x22) }
        if escapesFormulas, Self.isFormula(text) { bytes.append(UInt8(ascii: "'")) }
        for byte in text.utf8 {
            if byte == 0x22 { bytes.append(byte) }
            bytes.append(byte)
        }
        if needsQuotes { bytes.append(0x22) }
    }

    private static func isFormula(_ text: String) -> Bool {
        switch text.unicodeScalars.first(where: { !$0.properties.isWhitespace && $0 >= " " }) {
        case "=", "+", "@", "＝", "＋", "－", "＠": true
        // Leave negative numbers alone, which an import without types stores as text.
        case "-": Scalar(decimal: text) == nil
        default: false
        }
    }
}
