// SPDX-License-Identifier: Apache-2.0

// These helpers work on bytes and scalars, because `Character` would merge a quotation mark with a
// combining accent that follows it.
extension String {
    /// The text as a JSON string.
    var quoted: String {
        var result = "\""
        for scalar in unicodeScalars {
            switch scalar {
            case "\"", "\\": result.unicodeScalars += ["\\", scalar]
            case ..<" ":
                result += (scalar.value < 16 ? "\\u000" : "\\u00") + String(scalar.value, radix: 16)
            default: result.unicodeScalars.append(scalar)
            }
        }
        return result + "\""
    }

    /// The text between double quotes, with `\"` and `\\` resolved; nil if it is not quoted.
    var unquoted: String? {
        let scalars = unicodeScalars
        guard scalars.count >= 2, scalars.first == "\"", scalars.last == "\"" else { return nil }
        var (result, rest) = (UnicodeScalarView(), scalars.dropFirst().dropLast())
        while let scalar = rest.popFirst() {
            let isEscape = scalar == "\\" && (rest.first == "\"" || rest.first == "\\")
            result.append(isEscape ? rest.removeFirst() : scalar)
        }
        return String(result)
    }

    /// Splits at each separator outside double quotes; nil if a quote is not closed.
    func splitOutsideQuotes(at separator: Unicode.Scalar) -> [String]? {
        var (parts, part) = ([String](), "")
        var (isQuoted, isEscaped) = (false, false)
        for scalar in unicodeScalars {
            if scalar == separator, !isQuoted {
                parts.append(part)
                part = ""
                continue
            }
            part.unicodeScalars.append(scalar)
            if scalar == "\"", !isEscaped { isQuoted.toggle() }
            isEscaped = isQuoted && scalar == "\\" && !isEscaped
        }
        return isQuoted ? nil : parts + [part]
    }

    var trimmed: Substring {
        var bytes = utf8.drop { $0 == 0x20 || $0 == 0x09 }
        while bytes.last == 0x20 || bytes.last == 0x09 { bytes = bytes.dropLast() }
        return Substring(bytes)
    }

    /// Whether reading the text as a number would drop a leading zero or plus sign.
    var hasLeadingZeroOrPlus: Bool {
        utf8.first == UInt8(ascii: "+")
            || utf8.first == UInt8(ascii: "0") && utf8.dropFirst().first?.isDigit == true
    }
}

extension UInt8 {
    var isDigit: Bool { self >= 0x30 && self <= 0x39 }
    var isLetter: Bool { self | 0x20 >= 0x61 && self | 0x20 <= 0x7a }
}
