// SPDX-License-Identifier: Apache-2.0

/// An ECMA-262 regular expression, matched by RE2 in time linear in the length of the text.
package struct Pattern: Hashable, Sendable {
    package static let byteCountMax = 256

    package let text: String
    private let program: RE2Program

    package init(_ text: String) throws(QueryError) {
        guard text.utf8.count <= Self.byteCountMax else {
            throw QueryError("a regular expression can have at most \(Self.byteCountMax) bytes")
        }
        self.text = text
        do throws(QueryError) {
            let translation = try PatternTranslator.translate(text)
            guard let plain = translation.plain else {
                throw QueryError("lookahead is not supported in queries")
            }
            program = try RE2Program(translation.flags + plain.searchSource)
        } catch { throw QueryError("'\(text)': \(error)") }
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
