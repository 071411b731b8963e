// SPDX-License-Identifier: Apache-2.0

import Foundation

/// A setting as a flag, a variable or a file gives it, converted to the setting's type.
struct GivenSetting {
    enum Content {
        case string(String)
        case int(Int)
        case bool(Bool)
        case stringArray([String])
    }

    private static let flagWords: [String: Bool] = [
        "true": true, "yes": true, "on": true, "false": false, "no": false, "off": false,
    ]
    private static let typographicQuotes = "“”„‘’‚«»"

    let key: String
    let content: Content
    /// Such as `mesh.yaml:3`, `$MESH_LOG_LEVEL` or `--log-level`.
    let origin: String

    static func kind(of key: String, origin: String) throws(SettingsError) -> Settings.Kind {
        guard let kind = Settings.keys[key] else {
            throw SettingsError(
                description: "\(origin): unknown setting '\(key)' (see meshd --help)")
        }
        return kind
    }

    /// Converts text. The setting decides the type, so quotes in a file make no difference.
    init(_ key: String, text: String, origin: String) throws(SettingsError) {
        let kind = try Self.kind(of: key, origin: origin)
        let word = text.trimmingCharacters(in: .whitespacesAndNewlines)
        let content: Content?
        switch kind {
        case .text:
            guard !word.prefix(1).contains(where: Self.typographicQuotes.contains) else {
                throw SettingsError(
                    description: "\(origin): \(key) is in typographic quotes; use \" or none")
            }
            content = .string(text)
        case .number: content = Int(word.replacing(/\.0+$/, with: "")).map { .int($0) }
        case .flag: content = Self.flagWords[word.lowercased()].map { .bool($0) }
        case .list:
            try self.init(key, items: word.split(separator: ",").map(String.init), origin: origin)
            return
        }
        guard let content else {
            throw SettingsError(
                description: "\(origin): \(key) must be \(kind.name), not '\(text)'")
        }
        self.init(key: key, content: content, origin: origin)
    }

    /// Items are names and addresses. One with list syntax left in it would never match anything.
    init(_ key: String, items: [String], origin: String) throws(SettingsError) {
        let items = items.map { $0.trimmingCharacters(in: .whitespacesAndNewlines) }
        for item in items {
            let hasSyntax = item.contains {
                $0.isWhitespace || ",;\"'".contains($0) || Self.typographicQuotes.contains($0)
            }
            // Only an IPv6 address has brackets.
            let hasBrackets = item.contains("[") || item.contains("]")
            let isIPv6 = item.contains(/\[[0-9A-Fa-f]*:[0-9A-Fa-f.]*:[^\[\]]*\]/)
            guard !hasSyntax, !hasBrackets || isIPv6 else {
                throw SettingsError(
                    description:
                        "\(origin): \(key): '\(item)' is not a single item; separate items with commas"
                )
            }
        }
        self.init(key: key, content: .stringArray(items), origin: origin)
    }

    private init(key: String, content: Content, origin: String) {
        self.key = key
        self.content = content
        self.origin = origin
    }

    /// The value as a flag would give it, without the credentials of a URL.
    var text: String {
        switch content {
        case .string(let text): key == "mesh.proxy" ? text.replacing(/\/\/.*@/, with: "//…@") : text
        case .int(let number): "\(number)"
        case .bool(let flag): "\(flag)"
        case .stringArray(let items): items.joined(separator: ",")
        }
    }
}
