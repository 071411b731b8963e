// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBasics
import MeshReplication
import MeshYAML

/// Reads every setting of a YAML or JSON file, with its line. JSON is parsed as YAML.
struct SettingsFile {
    private static let byteCountMax = 1 << 20

    let path: String

    func read() throws(SettingsError) -> [GivenSetting] {
        var settings: [GivenSetting] = []
        for document in try documents(in: text()) {
            guard settings.isEmpty else {
                throw error(at: document, "a second document begins here; remove the '---'")
            }
            try collect(document, under: nil, into: &settings)
        }
        return settings
    }

    private func text() throws(SettingsError) -> String {
        let data: [UInt8]
        do { data = try SystemFile(path).read(upTo: Self.byteCountMax + 1) } catch {
            throw SettingsError("\(path): the file is missing or cannot be read")
        }
        guard data.count <= Self.byteCountMax else {
            throw SettingsError("\(path): the file is larger than 1 MiB")
        }
        let isJSON = path.hasSuffix(".json")
        let text = SettingsText.decode(data, isJSON: isJSON)
        if isJSON, text.allSatisfy(\.isWhitespace) {
            throw SettingsError("\(path): the file is empty; write {} for no settings")
        }
        return text
    }

    private func documents(in text: String) throws(SettingsError) -> [YAMLNode] {
        do { return try SettingsText.documents(in: text) } catch {
            throw SettingsError("\(path):\(error.line): \(error.reason)")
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
        let kind: SettingValue.Kind = setting.kind
        func text(_ node: YAMLNode) throws(SettingsError) -> String {
            guard let scalar = node.scalar, !node.isNull else {
                let found = node.isNull ? "empty" : node.mapping == nil ? "a list" : "a map"
                let expected = kind == .list ? "a list of texts" : kind.rawValue
                throw SettingsError("\(origin): \(key) must be \(expected), not \(found)")
            }
            if let flaw = SettingsText.flaw(of: scalar) { throw error(at: node, "\(key) \(flaw)") }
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
        SettingsError("\(origin(of: node)): \(reason)")
    }
}
