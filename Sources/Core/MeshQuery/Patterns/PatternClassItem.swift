// SPDX-License-Identifier: Apache-2.0

/// A character or a set of characters, as it is written between RE2's brackets.
enum PatternClassItem {
    case single(UInt32)
    case set(String)

    /// What `.` matches in ECMA-262 (JavaScript). In RE2, `.` excludes only the line feed.
    static let anyButLineEnd = #"[^\n\r\x{2028}\x{2029}]"#

    /// What `\s` matches in ECMA-262, in ascending order. In RE2, `\s` is limited to ASCII.
    private static let spaces: [ClosedRange<UInt32>] = [
        0x09...0x0d, 0x20...0x20, 0xa0...0xa0, 0x1680...0x1680, 0x2000...0x200a, 0x2028...0x2029,
        0x202f...0x202f, 0x205f...0x205f, 0x3000...0x3000, 0xfeff...0xfeff,
    ]

    /// The long names of general categories. RE2 knows only the short ones.
    private static let categories: [Substring: Substring] = [
        "Letter": "L", "Uppercase_Letter": "Lu", "Lowercase_Letter": "Ll",
        "Titlecase_Letter": "Lt", "Modifier_Letter": "Lm", "Other_Letter": "Lo",
        "Mark": "M", "Combining_Mark": "M", "Nonspacing_Mark": "Mn", "Spacing_Mark": "Mc",
        "Enclosing_Mark": "Me", "Number": "N", "Decimal_Number": "Nd", "digit": "Nd",
        "Letter_Number": "Nl", "Other_Number": "No", "Punctuation": "P", "punct": "P",
        "Connector_Punctuation": "Pc", "Dash_Punctuation": "Pd", "Open_Punctuation": "Ps",
        "Close_Punctuation": "Pe", "Initial_Punctuation": "Pi", "Final_Punctuation": "Pf",
        "Other_Punctuation": "Po", "Symbol": "S", "Math_Symbol": "Sm", "Currency_Symbol": "Sc",
        "Modifier_Symbol": "Sk", "Other_Symbol": "So", "Separator": "Z", "Space_Separator": "Zs",
        "Line_Separator": "Zl", "Paragraph_Separator": "Zp", "Control": "Cc", "cntrl": "Cc",
        "Format": "Cf", "Surrogate": "Cs", "Private_Use": "Co",
    ]

    var source: String {
        switch self {
        case .single(let value): #"\x{\#(String(value, radix: 16))}"#
        case .set(let source): source
        }
    }

    /// Reads what follows a backslash.
    init(escape rest: inout Substring.UnicodeScalarView) throws(QueryError) {
        guard let letter = rest.popFirst() else { throw QueryError("ends with '\\'") }
        switch letter {
        case "d", "D", "w", "W": self = .set("\\\(letter)")
        case "s": self.init(Self.spaces)
        case "S":
            let starts = [0] + Self.spaces.map { $0.upperBound + 1 }
            let ends = Self.spaces.map { $0.lowerBound - 1 } + [0x10ffff]
            self.init(zip(starts, ends).map { $0...$1 })
        case "p", "P": self = .set("\\\(letter){\(try Self.property(&rest))}")
        case "t": self = .single(9)
        case "n": self = .single(10)
        case "v": self = .single(11)
        case "f": self = .single(12)
        case "r": self = .single(13)
        case "0" where !("0"..."9").contains(rest.first ?? " "): self = .single(0)
        case "c":
            guard let next = rest.popFirst(), next.isASCII, next.properties.isAlphabetic else {
                throw QueryError("'\\c' must be followed by a letter")
            }
            self = .single(next.value % 32)
        case "x": self = .single(try Self.hex(&rest, digits: 2))
        case "u": self = .single(try Self.codePoint(&rest))
        case "1"..."9", "k": throw QueryError("backreferences are not supported")
        case "a"..."z", "A"..."Z", "0":
            throw QueryError("the escape '\\\(letter)' is not supported")
        default: self = .single(letter.value)
        }
    }

    private init(_ ranges: [ClosedRange<UInt32>]) {
        let sources = ranges.map {
            Self.single($0.lowerBound).source + "-" + Self.single($0.upperBound).source
        }
        self = .set(sources.joined())
    }

    private static func hex(
        _ rest: inout Substring.UnicodeScalarView, digits count: Int
    ) throws(QueryError) -> UInt32 {
        let digits = rest.prefix(count)
        guard digits.count == count, digits.allSatisfy(\.properties.isASCIIHexDigit),
            let value = UInt32(String(digits), radix: 16), value <= 0x10ffff
        else { throw QueryError("an escape is not like \\xE9, \\u00E9 or \\u{1F600}") }
        rest = rest.dropFirst(count)
        return value
    }

    private static func codePoint(
        _ rest: inout Substring.UnicodeScalarView
    ) throws(QueryError) -> UInt32 {
        if var digits = braced(&rest) { return try hex(&digits, digits: digits.count) }
        let high = try hex(&rest, digits: 4)
        var after = rest.dropFirst(2)
        guard (0xd800..<0xdc00).contains(high), rest.starts(with: ["\\", "u"]),
            let low = try? hex(&after, digits: 4), (0xdc00..<0xe000).contains(low)
        else { return high }
        rest = after
        return 0x10000 + (high - 0xd800) << 10 + (low - 0xdc00)
    }

    private static func property(
        _ rest: inout Substring.UnicodeScalarView
    ) throws(QueryError) -> Substring {
        guard let text = braced(&rest).map(Substring.init) else {
            throw QueryError("a Unicode property is not like \\p{Letter}")
        }
        let prefix = ["General_Category=", "gc=", "Script=", "sc="].first { text.hasPrefix($0) }
        let name = text.dropFirst(prefix?.count ?? 0)
        // The category C (Other) includes unassigned code points in ECMA-262, but not in RE2.
        guard name != "C", name.allSatisfy({ $0.isASCII && ($0.isLetter || $0 == "_") }) else {
            throw QueryError("the Unicode property '\(text)' is not supported")
        }
        return categories[name] ?? name
    }

    private static func braced(
        _ rest: inout Substring.UnicodeScalarView
    ) -> Substring.UnicodeScalarView? {
        guard rest.first == "{", let end = rest.firstIndex(of: "}") else { return nil }
        defer { rest = rest[end...].dropFirst() }
        return rest[..<end].dropFirst()
    }
}
