// SPDX-License-Identifier: Apache-2.0

/// An ECMA-262 regular expression, matched by RE2 in time linear in the length of the text.
package struct Pattern: Hashable, Sendable {
    package static let byteCountMax = 256
    /// A match cannot be interrupted, and this much work can take a second. It allows an expression
    /// without repeat counts on the longest value.
    private static let workMax: Int = 1 << 25

    package let text: String
    /// The most work for each byte of text. See `PatternTranslation.Fragment.weight`.
    let weight: Int
    private let program: RE2Program

    package init(_ text: String) throws(QueryError) {
        guard text.utf8.count <= Self.byteCountMax else {
            throw QueryError("a regular expression can have at most \(Self.byteCountMax) bytes")
        }
        self.text = text
        do throws(QueryError) {
            let translation = try PatternTranslator.translate(text, assertionWeight: 1)
            guard let plain = translation.plain else {
                throw QueryError("lookahead is not supported in queries")
            }
            weight = plain.weight
            program = try RE2Program(translation.flags + plain.searchSource)
        } catch { throw QueryError("'\(text)': \(error)") }
    }

    var memory: Int { program.memory }

    /// Refuses a match that could take too long, before it starts.
    package func checkCost(ofTextBytes count: Int) throws(QueryError) {
        if count * weight <= Self.workMax { return }
        throw QueryError(
            "'\(text)' exceeded its limit of \(Self.workMax / weight) bytes for one text; use smaller repeat counts"
        )
    }

    package func isFound(in text: some StringProtocol) -> Bool {
        let utf8 = Array(text.utf8)
        return program.matches(utf8, in: utf8.indices, anchor: .none)
    }

    /// Compares bytes: `String` equates composed and decomposed letters, which match differently.
    package static func == (one: Self, other: Self) -> Bool {
        one.text.utf8.elementsEqual(other.text.utf8)
    }

    package func hash(into hasher: inout Hasher) { hasher.combine(text) }
}
