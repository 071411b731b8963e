// SPDX-License-Identifier: Apache-2.0

/// Translates ECMA-262 regular expressions, as read with the `u` flag, to RE2's syntax.
///
/// Every literal is written as a code point, so no text reaches RE2 with another meaning.
struct PatternTranslator {
    private static let nestingMax = 32
    private static let repeatMax = 1000

    private var rest: Substring.UnicodeScalarView
    /// Whether to accept syntax that version 0.1.0 allowed but ECMA-262 does not: `]` first in a
    /// class, `-` as a literal after an escape, and a repeat count without its `}`.
    private let isLenient: Bool
    private let assertionWeight: Int

    /// - Parameter assertionWeight: of `^`, `$`, `\b` and `\B`. It stays 0 for schemas, whose
    ///   verdicts must not differ between releases.
    static func translate(_ text: String, assertionWeight: Int = 0) throws(QueryError)
        -> PatternTranslation
    {
        let scalars: Substring.UnicodeScalarView = text[...].unicodeScalars
        var strict = Self(rest: scalars, isLenient: false, assertionWeight: assertionWeight)
        do { return try strict.expression() } catch {
            var lenient = Self(rest: scalars, isLenient: true, assertionWeight: assertionWeight)
            guard let translation = try? lenient.expression() else { throw error }
            return translation
        }
    }

    private mutating func take(_ prefix: String) -> Bool {
        guard rest.starts(with: prefix.unicodeScalars) else { return false }
        rest = rest.dropFirst(prefix.unicodeScalars.count)
        return true
    }

    private mutating func expression() throws(QueryError) -> PatternTranslation {
        let flags = take("(?i)") ? "(?i)" : ""
        var translation = try alternation(depth: 0)
        guard rest.isEmpty else { throw QueryError("')' has no matching '('") }
        translation.flags = flags
        return translation
    }

    private mutating func alternation(depth: Int) throws(QueryError) -> PatternTranslation {
        guard depth <= Self.nestingMax else {
            throw QueryError("groups are nested more than \(Self.nestingMax) deep")
        }
        var options: [PatternTranslation] = []
        repeat {
            var sequence = PatternTranslation()
            while let first = rest.first, first != "|", first != ")" {
                rest = rest.dropFirst()
                sequence = try sequence.followed(by: term(first, depth: depth))
            }
            options.append(sequence)
        } while take("|")
        return try PatternTranslation(anyOf: options)
    }

    private mutating func term(
        _ first: Unicode.Scalar, depth: Int
    ) throws(QueryError) -> PatternTranslation {
        let atom: PatternTranslation
        switch first {
        case "^", "$": return PatternTranslation(String(first), weight: assertionWeight)
        case "\\" where take("b"): return PatternTranslation(#"\b"#, weight: assertionWeight)
        case "\\" where take("B"): return PatternTranslation(#"\B"#, weight: assertionWeight)
        case "(": atom = try group(depth: depth + 1)
        case "[": atom = PatternTranslation(try characterClass(), weight: 1)
        case ".": atom = PatternTranslation(PatternClassItem.anyButLineEnd, weight: 1)
        case "\\":
            atom = PatternTranslation("[\(try PatternClassItem(escape: &rest).source)]", weight: 1)
        case "*", "+", "?", "{", "}", "]":
            throw QueryError("'\(first)' must be escaped with '\\' here")
        default: atom = PatternTranslation(PatternClassItem.single(first.value).source, weight: 1)
        }
        guard let (least, most) = try quantifier() else { return atom }
        // Laziness does not change whether there is a match.
        _ = take("?")
        return try atom.repeated(least: least, most: most)
    }

    private mutating func group(depth: Int) throws(QueryError) -> PatternTranslation {
        var isNegated: Bool?
        if take("?=") {
            isNegated = false
        } else if take("?!") {
            isNegated = true
        } else if take("?<=") || take("?<!") {
            throw QueryError("lookbehind is not supported")
        } else if take("?<") || take("?P<") {
            rest = rest.drop { $0.properties.isXIDContinue || $0 == "$" }
            guard take(">") else { throw QueryError("a group's name must end with '>'") }
        } else if !take("?:"), rest.first == "?" {
            throw QueryError("flags are not supported, except (?i) at the start")
        }
        let inside = try alternation(depth: depth)
        guard take(")") else { throw QueryError("missing ')'") }
        guard let isNegated else { return inside }
        return try inside.asLookahead(isNegated: isNegated)
    }

    private mutating func quantifier() throws(QueryError) -> (least: Int, most: Int?)? {
        if take("*") { return (0, nil) }
        if take("+") { return (1, nil) }
        if take("?") { return (0, 1) }
        guard take("{") else { return nil }
        let inside = rest.prefix { $0 != "}" }
        rest = rest[inside.endIndex...]
        guard take("}") || isLenient else { throw QueryError("missing '}'") }
        let ends = String(inside).split(separator: ",", omittingEmptySubsequences: false)
        if ends.count <= 2, let least = Int(ends[0]), (0...Self.repeatMax).contains(least) {
            if ends.count == 1 { return (least, least) }
            if ends[1].isEmpty { return (least, nil) }
            if let most = Int(ends[1]), (least...Self.repeatMax).contains(most) {
                return (least, most)
            }
        }
        throw QueryError(
            "'{\(String(inside))}' is not like {2} or {2,5}, with counts up to \(Self.repeatMax)")
    }

    private mutating func characterClass() throws(QueryError) -> String {
        let opening = take("^") ? "[^" : "["
        var items = ""
        while let first = rest.popFirst() {
            if first == "]", !items.isEmpty { return opening + items + "]" }
            if first == "]", !isLenient {
                guard opening == "[^" else { throw QueryError("'[]' matches nothing") }
                return "(?s:.)"
            }
            let start = try item(first)
            items += start.source
            guard rest.first == "-", let next = rest.dropFirst().first, next != "]",
                !(isLenient && first == "\\")
            else { continue }
            rest = rest.dropFirst(2)
            let end = try item(next)
            if case .single(let low) = start, case .single(let high) = end {
                guard low <= high else { throw QueryError("a character range is out of order") }
                items += "-" + end.source
            } else {
                // As in [\w-.], which Annex B of ECMA-262 reads as three items.
                items += #"\-"# + end.source
            }
        }
        throw QueryError("missing ']'")
    }

    private mutating func item(_ first: Unicode.Scalar) throws(QueryError) -> PatternClassItem {
        guard first == "\\" else { return .single(first.value) }
        return take("b") ? .single(8) : try PatternClassItem(escape: &rest)
    }
}
