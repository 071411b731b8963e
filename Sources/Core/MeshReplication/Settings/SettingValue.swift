// SPDX-License-Identifier: Apache-2.0

/// An invalid configuration. The message names the file and line, if there is one.
package struct SettingsError: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}

/// The value of a server's setting, from a flag, a variable, a file or a declaration.
package enum SettingValue: Equatable, Sendable {
    package enum Kind: String, Sendable {
        case text
        case number = "a whole number"
        case boolean = "true or false"
        case list = "a list"
    }

    case text(String)
    case number(Int)
    case boolean(Bool)
    case list([String])

    private static let typographicQuotes: String = "“”„‘’‚«»"

    /// Converts text. The setting decides the kind, so quotes in a file make no difference.
    ///
    /// - Parameter flagWords: the lower-case spellings of true and false.
    package init(
        _ text: String, as kind: Kind, of key: String, flagWords: [String: Bool]
    ) throws(SettingsError) {
        let word: String = Self.trimmed(text)
        let value: SettingValue?
        switch kind {
        case .text:
            guard !word.prefix(1).contains(where: Self.typographicQuotes.contains) else {
                throw SettingsError("\(key) is in typographic quotes; use \" or none")
            }
            value = .text(text)
        case .number: value = Int(word.replacing(/\.0+$/, with: "")).map { .number($0) }
        case .boolean: value = flagWords[word.lowercased()].map { .boolean($0) }
        case .list: value = try Self(items: word.split(separator: ",").map(String.init), of: key)
        }
        guard let value else {
            throw SettingsError("\(key) must be \(kind.rawValue), not '\(text)'")
        }
        self = value
    }

    /// Converts a list of names or addresses. Refuses an item that still contains list syntax,
    /// because it would never match anything.
    package init(items: [String], of key: String) throws(SettingsError) {
        let items: [String] = items.map(Self.trimmed)
        for item in items {
            let hasSyntax: Bool = item.contains {
                $0.isWhitespace || ",;\"'".contains($0) || Self.typographicQuotes.contains($0)
            }
            // Only an IPv6 address has brackets.
            let hasBrackets: Bool = item.contains("[") || item.contains("]")
            let isIPv6: Bool = item.contains(/\[[0-9A-Fa-f]*:[0-9A-Fa-f.]*:[^\[\]]*\]/)
            guard !hasSyntax, !hasBrackets || isIPv6 else {
                throw SettingsError(
                    "\(key): '\(item)' is not a single item; separate items with commas")
            }
        }
        self = .list(items)
    }

    /// The value as a flag would give it.
    package var flagText: String {
        switch self {
        case .text(let text): text
        case .number(let number): "\(number)"
        case .boolean(let flag): "\(flag)"
        case .list(let items): items.joined(separator: ",")
        }
    }

    private static func trimmed(_ text: String) -> String {
        func isBlank(_ scalar: Unicode.Scalar) -> Bool {
            scalar.properties.isWhitespace || scalar == "\u{200b}"
        }
        var scalars: Substring.UnicodeScalarView = text.unicodeScalars.drop(while: isBlank)
        while scalars.last.map(isBlank) == true { scalars.removeLast() }
        return String(scalars)
    }
}
