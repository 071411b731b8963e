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
}

extension String {
    /// Like `visible`, for JSON text: it uses `\uXXXX` escapes, so the result is still valid JSON.
    package var visibleJSON: String {
        var original: String = self
        if original.withUTF8({ $0.reduce(0, Swift.max) < 0x7f }) { return self }
        var text: String = ""
        var plainStart: Index = startIndex
        for index in unicodeScalars.indices {
            let scalar: Unicode.Scalar = unicodeScalars[index]
            guard scalar.value >= 0x7f, scalar.isInvisible else { continue }
            text += Substring(unicodeScalars[plainStart..<index])
            plainStart = unicodeScalars.index(after: index)
            for unit in scalar.utf16 {
                let digits = String(unit, radix: 16)
                text += "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
            }
        }
        return text + Substring(unicodeScalars[plainStart...])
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
