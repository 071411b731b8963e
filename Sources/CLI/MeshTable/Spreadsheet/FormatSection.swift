// SPDX-License-Identifier: Apache-2.0

/// One of the parts of a number format that semicolons separate.
struct FormatSection {
    enum Kind: Equatable {
        case number, date, time, duration
        /// A code that is filled with leading zeros, such as `00000` or `000-000`.
        case padded(width: Int)
    }

    private static let currencyWords: Set<String> = [
        "eur", "usd", "gbp", "chf", "sek", "nok", "dkk", "pln", "czk", "cad", "aud", "jpy", "kr",
        "fr", "zł", "kč", "ft", "r$", "us$",
    ]
    private static let punctuation = "()-+/:.,'–−"

    let kind: Kind
    let condition: FormatCondition?
    let currency: String?
    /// Whether the display says more than the value: a unit, a prefix, a word or another scale.
    let addsMeaning: Bool
    /// Whether the digits are laid out as an identifier, as in `00000` or `###-####`.
    let isCode: Bool
    let showsValue: Bool
    let showsMinus: Bool
    let isForText: Bool

    /// Consumes a section and its semicolon.
    init(reading rest: inout Substring) {
        let parts = FormatParts(reading: &rest)
        let symbols = parts.symbols
        kind = Self.kind(of: parts)
        condition = parts.brackets.lazy.compactMap(FormatCondition.init).first
        isForText = symbols.contains("@")
        showsValue = parts.isGeneral || symbols.contains(where: "0#?@".contains)
        showsMinus = parts.literals.first?.contains("-") == true

        let label = String(
            parts.literals.joined().filter { !$0.isWhitespace && !Self.punctuation.contains($0) })
        let isCurrency =
            Self.currencyWords.contains(label.lowercased())
            || (label.count == 1 && label.allSatisfy(\.isCurrencySymbol))
        let tagged = parts.brackets.filter { $0.hasPrefix("$") }
            .map { String($0.dropFirst().prefix { $0 != "-" }) }
        currency = isCurrency ? label : tagged.first { !$0.isEmpty }
        // A comma after the digits divides by 1,000, and `0\.00` shows 417 as 4.17.
        let isScaled = symbols.hasSuffix(",") || symbols.prefix { $0 != "." }.hasSuffix(",")
        let between = parts.literals.dropFirst().dropLast().joined(separator: "")
        let isPadded = if case .padded(3...) = kind { true } else { false }
        isCode = isPadded || between.contains("-")
        addsMeaning =
            (!label.isEmpty && !isCurrency) || isScaled || between == "." || between == ","
    }

    private static func kind(of parts: FormatParts) -> Kind {
        let symbols = parts.symbols
        func has(_ letters: String) -> Bool { symbols.contains(where: letters.contains) }
        let elapsed = ["h", "hh", "m", "mm", "s", "ss"]
        if parts.brackets.contains(where: { elapsed.contains($0.lowercased()) }) {
            return .duration
        }
        // In a time, zeros occur only as the fraction of a second.
        let beforeFraction = symbols.reversed().drop { $0 == "0" }
        let hasFractionOfSecond =
            [".s", ",s"].contains(String(beforeFraction.prefix(2))) && !has("#?")
        if !parts.isGeneral, !has("0#?@") || hasFractionOfSecond {
            if has("yd") || (has("m") && !has("hs")) { return .date }
            return has("hs") ? .time : .number
        }
        let isFraction = has("/") && has("#?")
        if isFraction || has(",%^") || symbols.count(where: { $0 == "." }) == 1 { return .number }
        let width = symbols.drop { $0 != "0" }.count(where: "0#?".contains)
        return (2...32).contains(width) ? .padded(width: width) : .number
    }
}

/// A test such as `[<=99999]`, which selects the section for a number.
struct FormatCondition {
    private let relation: Substring
    private let bound: Double

    init?(_ text: Substring) {
        relation = text.prefix(while: "<=>".contains)
        guard !relation.isEmpty, let bound = Double(text[relation.endIndex...]) else { return nil }
        self.bound = bound
    }

    func holds(for value: Double) -> Bool {
        relation.contains(value < bound ? "<" as Character : value > bound ? ">" : "=")
    }
}

/// The characters of a section, sorted by their syntactic role.
private struct FormatParts {
    /// The placeholders and operators in lower case, with `^` for an exponent.
    var symbols = ""
    /// The text that a number would show before, between and after its digits.
    var literals = [""]
    /// The colours, conditions, locales and units of elapsed time.
    var brackets: [Substring] = []
    var isGeneral = false

    init(reading rest: inout Substring) {
        func take(until end: Character) -> Substring {
            let inner = rest.prefix { $0 != end }
            rest = rest[inner.endIndex...].dropFirst()
            return inner
        }
        func skip(_ word: String) -> Bool {
            guard rest.prefix(word.count).lowercased() == word else { return false }
            rest = rest.dropFirst(word.count)
            return true
        }
        while let character = rest.popFirst(), character != ";" {
            let (lower, last) = (character.lowercased(), literals.count - 1)
            switch lower {
            case "\"": literals[last] += take(until: "\"")
            case "\\": if let next = rest.popFirst() { literals[last].append(next) }
            case "_", "*": rest = rest.dropFirst()
            case "[": brackets.append(take(until: "]"))
            case "g" where skip("eneral"): isGeneral = true
            case "a" where skip("m/pm"): break
            case "e" where skip("+") || skip("-"): symbols += "^"
            case ".", ",", "%": symbols += lower
            case "/":
                symbols += lower
                // A fraction may have a fixed denominator, as in `# ?/16`.
                if rest.first != "0" { rest = rest.drop(while: \.isNumber) }
            case "0", "#", "?", "@":
                symbols += lower
                literals.append("")
            default:
                if ["y", "m", "d", "h", "s"].contains(lower) { symbols += lower }
                literals[last].append(character)
            }
        }
    }
}
