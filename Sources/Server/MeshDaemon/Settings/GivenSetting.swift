// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBasics
import MeshYAML

/// A setting as a flag, a variable or a file gives it, converted to the setting's type.
struct GivenSetting {
    private static let typographicQuotes = "“”„‘’‚«»"

    let setting: Setting
    let value: Setting.Value
    /// Such as `mesh.yaml:3`, `$MESH_LOG_LEVEL` or `--log-level`.
    let origin: String

    var key: String { setting.key }

    static func setting(named key: String, origin: String) throws(SettingsError) -> Setting {
        guard let setting = Setting.byKey[key] else {
            throw SettingsError("\(origin): unknown setting '\(key)' (see meshd --help)")
        }
        return setting
    }

    /// Converts text. The setting decides the type, so quotes in a file make no difference.
    init(_ setting: Setting, text: String, origin: String) throws(SettingsError) {
        let key: String = setting.key
        let word = text.stripped
        let value: Setting.Value?
        switch setting.kind {
        case .text:
            guard !word.prefix(1).contains(where: Self.typographicQuotes.contains) else {
                throw SettingsError("\(origin): \(key) is in typographic quotes; use \" or none")
            }
            value = .text(text)
        case .number: value = Int(word.replacing(/\.0+$/, with: "")).map { .number($0) }
        case .boolean: value = SettingsText.flagWords[word.lowercased()].map { .boolean($0) }
        case .list:
            try self.init(
                setting, items: word.split(separator: ",").map(String.init), origin: origin)
            return
        }
        guard let value else {
            throw SettingsError("\(origin): \(key) must be \(setting.kind.rawValue), not '\(text)'")
        }
        self.init(setting, value: value, origin: origin)
    }

    /// Converts a list of names or addresses. Refuses an item that still contains list syntax,
    /// because it would never match anything.
    init(_ setting: Setting, items: [String], origin: String) throws(SettingsError) {
        let items = items.map { $0.stripped }
        for item in items {
            let hasSyntax = item.contains {
                $0.isWhitespace || ",;\"'".contains($0) || Self.typographicQuotes.contains($0)
            }
            // Only an IPv6 address has brackets.
            let hasBrackets = item.contains("[") || item.contains("]")
            let isIPv6 = item.contains(/\[[0-9A-Fa-f]*:[0-9A-Fa-f.]*:[^\[\]]*\]/)
            guard !hasSyntax, !hasBrackets || isIPv6 else {
                throw SettingsError(
                    "\(origin): \(setting.key): '\(item)' is not a single item; separate items with commas"
                )
            }
        }
        self.init(setting, value: .list(items), origin: origin)
    }

    private init(_ setting: Setting, value: Setting.Value, origin: String) {
        self.setting = setting
        self.value = value
        self.origin = origin
    }

    /// The value as a flag would give it, without the credentials of a URL.
    var text: String {
        switch value {
        case .text(let text):
            setting.traits.contains(.hasCredentials)
                ? text.replacing(/\/\/.*@/, with: "//…@") : text
        case .number(let number): "\(number)"
        case .boolean(let flag): "\(flag)"
        case .list(let items): items.joined(separator: ",")
        }
    }
}
