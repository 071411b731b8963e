// SPDX-License-Identifier: Apache-2.0

internal import CICU
internal import MeshQuery
internal import Synchronization

/// Removes the differences that a search ignores: case, accents, ligatures and character width.
enum TextFolding {
    private static let transliterator = Mutex(Transliterator())

    /// Folds case alone, one character for one.
    static func foldCase(_ text: String) -> String {
        let scalars = text.unicodeScalars.map { Unicode.Scalar(mesh_fold_case($0.value)) ?? $0 }
        return String(String.UnicodeScalarView(scalars))
    }

    static func fold(_ text: String) throws -> String {
        if text.utf8.allSatisfy({ $0 < 0x80 }) { return text.lowercased() }
        let folded = transliterator.withLock { $0.fold(text) }
        guard let folded else { throw QueryError("ICU could not fold the text for searching") }
        return folded
    }

    /// Splits folded text into words.
    ///
    /// In Chinese, Japanese, Korean, Thai and similar scripts each character is a token, so that
    /// a phrase query finds a word of any length inside a compound.
    static func tokens(of text: String) -> [String] {
        var (tokens, word) = ([String](), "")
        for scalar in text.unicodeScalars {
            let isPart = mesh_is_word_part(scalar.value)
            let isAlone = isPart && !scalar.isASCII && mesh_is_unspaced(scalar.value)
            if isAlone || !isPart, !word.isEmpty {
                tokens.append(word)
                word = ""
            }
            if isAlone {
                tokens.append(String(scalar))
            } else if isPart {
                word.unicodeScalars.append(scalar)
            }
        }
        return word.isEmpty ? tokens : tokens + [word]
    }
}

/// ICU's transliterator for searching. It is never closed.
private struct Transliterator {
    /// Only accents and optional vowel points are removed. The vowel signs of Indic scripts and
    /// the voicing marks of kana distinguish words, so they stay.
    private static let steps = [
        "NFD", #"[[:Mn:]&[[:sc=Zinh:][:sc=Hebr:][:sc=Arab:]]-[\u3099\u309A]] Remove"#, "NFC",
        "Latin-ASCII", "Lower",
    ]
    /// The most UTF-16 units that one unit expands to (U+FDFA).
    private static let expansionMax = 18

    private let handle: OpaquePointer?

    init() {
        let id = Array(Self.steps.joined(separator: "; ").utf16)
        handle = mesh_transform_open(id, Int32(clamping: id.count))
    }

    func fold(_ text: String) -> String? {
        guard let handle else { return nil }
        let input = Array(text.utf16)
        var output = [UInt16](repeating: 0, count: input.count * Self.expansionMax)
        let capacity = Int32(clamping: output.count)
        let length = mesh_transform_fold(
            handle, input, Int32(clamping: input.count), &output, capacity)
        return length < 0 ? nil : String(decoding: output.prefix(Int(length)), as: UTF16.self)
    }
}
