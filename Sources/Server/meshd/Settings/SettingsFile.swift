// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBasics
import MeshYAML

/// Reads every setting of a YAML or JSON file, with its line. JSON is parsed as YAML.
struct SettingsFile {
    private static let byteCountMax = 1 << 20
    private static let hints: [(sign: String, advice: String)] = [
        ("\t", "indent with spaces, not tabs"),
        ("\u{a0}", "replace the no-break space with a space"),
        ("```", "remove the Markdown fence"),
        (" // ", "comments start with #"),
        (": [::", "put an IPv6 address in quotes"),
    ]

    let path: String

    func read() throws(SettingsError) -> [GivenSetting] {
        var settings: [GivenSetting] = []
        for document in try documents(in: text()) where !document.isNull {
            guard settings.isEmpty else {
                throw error(at: document, "a second document begins here; remove the '---'")
            }
            try collect(document, under: nil, into: &settings)
        }
        return settings
    }

    private func text() throws(SettingsError) -> String {
        let data: Data
        do {
            data = Data(try SystemFile(path).read(upTo: Self.byteCountMax + 1))
        } catch {
            throw SettingsError(description: "\(path): the file is missing or cannot be read")
        }
        guard data.count <= Self.byteCountMax else {
            throw SettingsError(description: "\(path): the file is larger than 1 MiB")
        }
        let isUTF16 = data.starts(with: [0xff, 0xfe]) || data.starts(with: [0xfe, 0xff])
        // Invalid UTF-8 is harmless in a comment. In a value it is refused later.
        let text =
            (isUTF16 ? String(data: data, encoding: .utf16) : nil)
            ?? String(decoding: data, as: UTF8.self)
        let content = String(text.unicodeScalars.drop { $0 == "\u{feff}" })
        guard path.hasSuffix(".json") else { return content }
        guard !content.allSatisfy(\.isWhitespace) else {
            throw SettingsError(description: "\(path): the file is empty; write {} for no settings")
        }
        return Self.yaml(fromJSON: content)
    }

    /// Rewrites the two things that JSON has and YAML 1.1 lacks: tabs outside brackets, and
    /// surrogate pairs.
    private static func yaml(fromJSON text: String) -> String {
        text.replacing("\t", with: " ").replacing(/(?i)\\\\|\\u(d[89ab]\w\w)\\u(d[c-f]\w\w)/) {
            let units = [$0.1, $0.2].compactMap { $0.flatMap { UInt16($0, radix: 16) } }
            return units.count == 2 ? String(decoding: units, as: UTF16.self) : String($0.0)
        }
    }

    private func documents(in text: String) throws(SettingsError) -> [YAMLNode] {
        do { return try YAMLReader.documents(in: text) } catch {
            throw SettingsError(description: "\(path):\(error.line): \(explain(error, in: text))")
        }
    }

    private func explain(_ error: YAMLError, in text: String) -> String {
        switch error.kind {
        case .syntax:
            let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
            // The parser often notices a mistake one line late.
            let nearby: String = lines.prefix(error.line).suffix(2).joined()
            let hint = Self.hints.first { nearby.contains($0.sign) }.map { "; " + $0.advice }
            return "invalid syntax: \(error.reason)\(hint ?? "")"
        case .encoding: return "\(error.reason); save the file as UTF-8"
        case .duplicateKey, .limit: return error.reason
        }
    }

    private func collect(
        _ node: YAMLNode, under section: String?, into settings: inout [GivenSetting]
    ) throws(SettingsError) {
        guard let mapping = node.mapping else {
            let subject = section.map { "'\($0)'" } ?? "the file"
            throw error(at: node, "\(subject) must contain lines of the form KEY: VALUE")
        }
        for (name, value) in mapping {
            guard let word = name.scalar?.string else { throw error(at: name, "expected a name") }
            let key = section.map { "\($0).\(word)" } ?? word
            if Setting.byKey[key] == nil,
                Setting.byKey.keys.contains(where: { $0.hasPrefix(key + ".") })
            {
                if !value.isNull { try collect(value, under: key, into: &settings) }
            } else if let setting = try setting(key, value, origin: origin(of: name)) {
                settings.append(setting)
            }
        }
    }

    /// - Returns: nil for a list whose items are all commented out, which keeps its default.
    private func setting(
        _ key: String, _ node: YAMLNode, origin: String
    ) throws(SettingsError) -> GivenSetting? {
        let setting: Setting = try GivenSetting.setting(named: key, origin: origin)
        let kind: Setting.Kind = setting.kind
        func text(_ node: YAMLNode) throws(SettingsError) -> String {
            guard let scalar = node.scalar, !node.isNull else {
                let found = node.isNull ? "empty" : node.mapping == nil ? "a list" : "a map"
                let expected = kind == .list ? "a list of texts" : kind.rawValue
                throw SettingsError(
                    description: "\(origin): \(key) must be \(expected), not \(found)")
            }
            if let tag = scalar.tag, !tag.hasPrefix("tag:yaml.org,") {
                throw error(
                    at: node, "\(key) has the unknown tag '\(tag)'; put the value in quotes")
            }
            guard !scalar.string.unicodeScalars.contains("\u{fffd}") else {
                throw error(at: node, "\(key) is not valid UTF-8; save the file as UTF-8")
            }
            guard !scalar.string.unicodeScalars.contains("\u{a0}") else {
                throw error(at: node, "\(key) contains a no-break space; replace it with a space")
            }
            return scalar.style == .quoted ? scalar.string : scalar.string.stripped
        }
        if kind == .list, node.isNull { return nil }
        if kind == .list, let items = node.sequence {
            return try GivenSetting(setting, items: items.map(text), origin: origin)
        }
        return try GivenSetting(setting, text: text(node), origin: origin)
    }

    private func origin(of node: YAMLNode) -> String { "\(path):\(node.line)" }

    private func error(at node: YAMLNode, _ reason: String) -> SettingsError {
        SettingsError(description: "\(origin(of: node)): \(reason)")
    }
}
