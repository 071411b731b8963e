// SPDX-License-Identifier: Apache-2.0

internal import MeshQuery

/// A full-text search in the terms of FTS5. Every word must occur, in any order.
struct TextSearch {
    private static let wordsMax = 64

    /// The operand of `MATCH`; nil if the full-text index cannot find any of the words.
    let expression: String?
    /// Words shorter than a trigram, which are looked for in the stored text.
    let fragments: [String]

    init(_ text: String, _ tokenizer: IndexDefinition.Tokenizer) throws {
        let words: [String] = try Self.foldedWords(of: text)
        let phrases: [String]
        switch tokenizer {
        case .words:
            phrases = words.map(TextFolding.tokens).filter { !$0.isEmpty }
                .map { "\"\($0.joined(separator: " "))\"*" }
            fragments = []
        case .trigrams:
            phrases = words.filter { $0.unicodeScalars.count >= 3 }.map { "\"\($0)\"" }
            fragments = words.filter { $0.unicodeScalars.count < 3 }
        }
        expression = phrases.isEmpty ? nil : phrases.joined(separator: " ")
    }

    static func foldedWords(of text: String) throws -> [String] {
        let folded: [String] = words(of: try TextFolding.fold(text))
        guard folded.count <= wordsMax else {
            throw QueryError("a search can have at most \(wordsMax) words")
        }
        return folded
    }

    /// Splits by Unicode scalar, because SQLite sees a quote even if a combining accent follows it.
    static func words(of text: String) -> [String] {
        text.unicodeScalars.split { $0.properties.isWhitespace || $0 == "\"" || $0 == "\0" }
            .map { String($0) }
    }

    /// The FTS5 options that go with `indexed`.
    static func options(for tokenizer: IndexDefinition.Tokenizer) -> String {
        switch tokenizer {
        case .words: "tokenize = 'ascii', prefix = '2 3 4'"
        case .trigrams: "tokenize = 'trigram case_sensitive 1'"
        }
    }

    /// The form in which a field's text is stored.
    static func indexed(_ text: String, _ tokenizer: IndexDefinition.Tokenizer) throws -> String {
        let folded = try TextFolding.fold(text)
        return (tokenizer == .words ? TextFolding.tokens(of: folded) : words(of: folded))
            .joined(separator: " ")
    }
}
