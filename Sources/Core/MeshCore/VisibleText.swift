// SPDX-License-Identifier: Apache-2.0

extension StringProtocol {
    /// The text made safe for a terminal. Characters that move the cursor, hide or reorder text, or
    /// end the line become escapes such as `\u{1b}`.
    ///
    /// Use it for untrusted text such as names and keys. It escapes the Unicode categories control
    /// (C0, DEL, C1), format (bidirectional and zero-width characters, tags), line separator and
    /// paragraph separator.
    package var visible: String {
        let plain = String(self)
        if plain.utf8.allSatisfy({ 0x20...0x7e ~= $0 }) { return plain }
        var text = ""
        for scalar in unicodeScalars {
            if scalar.isInvisible {
                text += "\\u{\(String(scalar.value, radix: 16))}"
            } else {
                text.unicodeScalars.append(scalar)
            }
        }
        return text
    }

    /// Like `visible`, for JSON text: it uses `\uXXXX` escapes, so the result is still valid JSON.
    package var visibleJSON: String {
        if utf8.allSatisfy({ $0 < 0x7f }) { return String(self) }
        var text = ""
        for scalar in unicodeScalars {
            if scalar.value < 0x7f || !scalar.isInvisible {
                text.unicodeScalars.append(scalar)
            } else {
                for unit in UTF16.encode(scalar) ?? .init() {
                    let digits = String(unit, radix: 16)
                    text += "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
                }
            }
        }
        return text
    }
}

extension Unicode.Scalar {
    fileprivate var isInvisible: Bool {
        switch properties.generalCategory {
        case .control, .format, .lineSeparator, .paragraphSeparator: true
        default: false
        }
    }
}
