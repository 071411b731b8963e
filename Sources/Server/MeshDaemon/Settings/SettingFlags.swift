// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

/// The command-line flags of a group of settings.
///
/// ArgumentParser finds the options of a type with `Mirror` and reads them through `Decodable`.
/// This type supplies both from the declarations, so a setting needs no stored property.
struct SettingFlags<Group: SettingGroup>: ParsableArguments, CustomReflectable {
    private struct Key: CodingKey {
        let stringValue: String
        var intValue: Int? { nil }

        init(stringValue: String) { self.stringValue = stringValue }
        init?(intValue: Int) { nil }
    }

    /// What the command line gives, by the settings' keys.
    private(set) var values: [String: String] = [:]

    init() {}

    init(from decoder: any Decoder) throws {
        let container: KeyedDecodingContainer<Key> = try decoder.container(keyedBy: Key.self)
        for setting in Group.settings {
            let key = Key(stringValue: setting.flag)
            if setting.traits.contains(.bareFlag) {
                let isGiven: Bool = try container.decode(Flag<Bool>.self, forKey: key).wrappedValue
                values[setting.key] = isGiven ? "true" : nil
            } else {
                values[setting.key] =
                    try container.decode(Option<String?>.self, forKey: key).wrappedValue
            }
        }
    }

    var customMirror: Mirror {
        let children: [Mirror.Child] = Group.settings.map { ($0.flag, Self.argument(for: $0)) }
        return Mirror(self, children: children)
    }

    private static func argument(for setting: Setting) -> Any {
        var names: [NameSpecification.Element] = [.customLong(setting.flag)]
        for case .alias(let alias) in setting.traits { names.append(.customLong(alias)) }
        let (name, help) = (NameSpecification(names), ArgumentHelp(setting.help))
        if setting.traits.contains(.bareFlag) {
            return Flag<Bool>(wrappedValue: false, name: name, help: help)
        }
        return Option<String?>(name: name, help: help)
    }
}
