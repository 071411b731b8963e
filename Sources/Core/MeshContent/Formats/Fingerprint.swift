// SPDX-License-Identifier: Apache-2.0

/// Recognises the file names into which bundlers put a hash of the content.
///
/// Such a name means the same bytes in every release, so an earlier release may supply the file.
package enum Fingerprint {
    private static let codeExtensions: Set<Substring> = ["js", "mjs", "css", "wasm", "map"]

    /// Whether a path is like `main.3f9a1c7e.js`, `3f9a1c7e/logo.png` or `index-BxK3_a9Z.css`.
    package static func isPresent(in path: String) -> Bool {
        var parts = (path.split(separator: "/").last ?? "").split(separator: ".")
        guard parts.count >= 2, let ending = parts.popLast(),
            !["html", "htm"].contains(ending.lowercased())
        else { return false }
        // Dates and words can resemble hashes. A false match is harmless for code, but would keep
        // an outdated menu or price list available, so other files get a stricter test.
        let isCode = codeExtensions.contains(ending)
        let words = path.split { !$0.isASCII || !($0.isLetter || $0.isNumber) }
        let hasHex = words.contains { word in
            word.count >= 6 && word.allSatisfy(\.isHexDigit) && word.contains(where: \.isNumber)
                && (isCode || word.contains(where: \.isLetter))
        }
        // Also accept a name that ends in a separator and eight base64url characters.
        if ending == "map", parts.count >= 2 { parts.removeLast() }
        let tail = parts.joined(separator: ".").suffix(9)
        guard !hasHex, tail.count == 9, tail.first == "-" || tail.first == "." else {
            return hasHex
        }
        let hash = tail.dropFirst()
        return hash.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_".contains($0)) }
            && (isCode || hash.dropFirst().contains(where: \.isUppercase))
    }
}
