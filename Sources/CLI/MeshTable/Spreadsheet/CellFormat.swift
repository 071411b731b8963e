// SPDX-License-Identifier: Apache-2.0

/// What a spreadsheet's number format says about the meaning of a number (ECMA-376, 18.8.30).
package enum CellFormat: Equatable {
    case number, date, time, duration
    /// A code that is shown with leading zeros, such as `00000`.
    case padded(width: Int)

    /// One of the formats that a workbook need not define.
    package init(builtIn id: Int) {
        switch id {
        case 14...17, 22, 27...31, 34...36, 50...58: self = .date
        case 18...21, 32, 33, 45, 47: self = .time
        case 46: self = .duration
        default: self = .number
        }
    }

    package init(code: String) {
        var (rest, symbols) = (Bytes(code.lowercased().utf8), [UInt8]())
        var isElapsed = false
        while let byte = rest.popFirst(), byte != UInt8(ascii: ";") {
            switch byte {
            case UInt8(ascii: "\""): rest = rest.drop { $0 != byte }.dropFirst()
            case UInt8(ascii: "\\"), UInt8(ascii: "_"), UInt8(ascii: "*"): rest = rest.dropFirst()
            case UInt8(ascii: "["):
                let inner = rest.take { $0 != UInt8(ascii: "]") }
                isElapsed =
                    isElapsed || ["h", "hh", "m", "mm", "s", "ss"].contains(where: inner.matches)
                rest = rest.dropFirst()
            default: symbols.append(byte)
            }
        }
        func has(_ letters: String) -> Bool { symbols.contains(where: letters.utf8.contains) }
        if isElapsed {
            self = .duration
        } else if has("#?") || (has("0") && !has(":")) {
            let isPadded = (2...32).contains(symbols.count) && symbols.allSatisfy { $0 == 0x30 }
            self = isPadded ? .padded(width: symbols.count) : .number
        } else if has("yd") || (has("m") && !has("hs")) {
            self = .date
        } else {
            self = has("hs") ? .time : .number
        }
    }

    /// The text of a numeric cell: ISO 8601 for dates and times, otherwise all of its digits.
    ///
    /// - Returns: nil if `stored` is not a number.
    package func text(of stored: Bytes, uses1904: Bool) -> (text: String, isNumber: Bool)? {
        guard let value = Double(stored.string), value.isFinite else { return nil }
        let isInteger = stored.allSatisfy(\.isDigit)
        let plain = isInteger ? stored.string : shortestText(of: value)
        if case .padded(let width) = self, let whole = UInt64(plain) {
            return (MeshTable.padded(whole, to: width), true)
        }
        guard [.date, .time, .duration].contains(self), (0..<3e6).contains(value) else {
            return (plain, true)
        }
        let total = Int((value * 86_400_000).rounded())
        let (days, rest) = total.quotientAndRemainder(dividingBy: 86_400_000)
        if self == .duration || (days == 0 && !(uses1904 && self == .date)) {
            return (Self.clock(milliseconds: total), false)
        }
        // The 1900 system counts 29 February 1900, which did not exist.
        let epoch = uses1904 ? 24_107 : days < 61 ? 25_568 : 25_569
        guard let date = CalendarDate(daysSince1970: days - epoch) else { return (plain, true) }
        return (date.iso + (rest == 0 ? "" : "T" + Self.clock(milliseconds: rest)), false)
    }

    private static func clock(milliseconds: Int) -> String {
        let (seconds, fraction) = milliseconds.quotientAndRemainder(dividingBy: 1000)
        let parts = [seconds / 3600, seconds / 60 % 60, seconds % 60]
        return parts.map { MeshTable.padded($0) }.joined(separator: ":")
            + (fraction == 0 ? "" : "." + MeshTable.padded(fraction, to: 3))
    }
}

/// The shortest text that reads back as the same double. A whole number has no fraction.
private func shortestText(of value: Double) -> String {
    if abs(value) < 9e15, let whole = Int64(exactly: value) { return String(whole) }
    return value.description
}
