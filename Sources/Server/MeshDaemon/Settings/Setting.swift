// SPDX-License-Identifier: Apache-2.0

import MeshReplication

/// The declaration of one setting. Its flag, its environment variable and its place in the
/// configuration file follow from the key: `mesh.listen`, `--mesh-listen`, `MESH_MESH_LISTEN`.
struct Setting: Sendable {
    enum Trait: Equatable {
        /// A second flag, without its dashes.
        case alias(String)
        /// The flag of this Boolean takes no value, and means true.
        case bareFlag
        /// The value is a URL whose user name and password are never printed.
        case hasCredentials
        /// The value may hold a secret, and is not shown to other servers.
        case confidential
        /// The nodes of a development mesh cannot share one value.
        case perNode
    }

    /// Stores a value that has the setting's format.
    typealias Apply<Input> = @Sendable (inout Settings, Input) throws -> Void

    let key: String
    let kind: SettingValue.Kind
    /// The default as a flag would give it; nil if it depends on the server.
    let defaultText: String?
    let help: String
    let traits: [Trait]
    /// Takes the given value, which has this setting's kind, or nil for the default.
    let apply: Apply<SettingValue?>

    /// Appends the default to the help. Without a default, `apply` runs only for a given value.
    ///
    /// - Parameter own: replaces the format that `RemoteSettings` has for the key.
    private init<Input: Sendable>(
        _ key: String, kind: SettingValue.Kind, format own: SettingFormat? = nil,
        default fallback: Input?, traits: [Trait], help: String,
        unwrap: @escaping @Sendable (SettingValue) -> Input?, apply: @escaping Apply<Input>
    ) {
        let format: SettingFormat = own ?? RemoteSettings.formats[key] ?? .any(kind)
        precondition(format.kind == kind, "\(key) is declared with two kinds")
        self.key = key
        self.kind = kind
        self.defaultText = fallback.map { "\($0)" }
        self.help =
            help.replacing("{range}", with: format.bounds)
            + (fallback.map { " Default: \($0)." } ?? "")
        self.traits = traits
        self.apply = { settings, given in
            if let given, let flaw = format.flaw(of: given, for: key) { throw SettingsError(flaw) }
            if let input = given.flatMap(unwrap) ?? fallback { try apply(&settings, input) }
        }
    }

    static func text(
        _ key: String, default fallback: String? = nil, format: SettingFormat? = nil,
        traits: [Trait] = [], help: String,
        apply: @escaping Apply<String>
    ) -> Setting {
        Setting(
            key, kind: .text, format: format, default: fallback, traits: traits, help: help,
            unwrap: { if case .text(let text) = $0 { text } else { nil } }, apply: apply)
    }

    /// - Parameter help: `{range}` in it stands for the range, such as "1 to 255".
    static func number(
        _ key: String, default fallback: Int? = nil, format: SettingFormat? = nil,
        traits: [Trait] = [], help: String, apply: @escaping Apply<Int>
    ) -> Setting {
        Setting(
            key, kind: .number, format: format, default: fallback, traits: traits, help: help,
            unwrap: { if case .number(let number) = $0 { number } else { nil } }, apply: apply)
    }

    static func boolean(
        _ key: String, default fallback: Bool? = nil, traits: [Trait] = [], help: String,
        apply: @escaping Apply<Bool>
    ) -> Setting {
        Setting(
            key, kind: .boolean, default: fallback, traits: traits, help: help,
            unwrap: { if case .boolean(let isOn) = $0 { isOn } else { nil } }, apply: apply)
    }

    static func list(
        _ key: String, traits: [Trait] = [], help: String, apply: @escaping Apply<[String]>
    ) -> Setting {
        Setting(
            key, kind: .list, default: nil, traits: traits, help: help,
            unwrap: { if case .list(let items) = $0 { items } else { nil } }, apply: apply)
    }

    /// The flag, without its dashes.
    var flag: String { Self.flag(of: key) }

    static func flag(of key: String) -> String { key.replacing(".", with: "-") }

    /// The groups, in the order in which they are applied. `DataGroup` must be first, because the
    /// setting `data` resets `Settings.mesh` and `Settings.api`, which later groups modify.
    static let groups: [any SettingGroup.Type] = [
        DataGroup.self, StoreGroup.self, NetworkGroup.self, ContentGroup.self, HTTPGroup.self,
        LogGroup.self,
    ]

    static let byKey: [String: Setting] = Dictionary(
        uniqueKeysWithValues: groups.flatMap { $0.settings }.map { ($0.key, $0) })
}

/// Related settings, in the order in which the help lists them and they are applied.
protocol SettingGroup: Sendable {
    static var settings: [Setting] { get }

    /// Checks the rules that involve several of the group's settings, once all are applied.
    static func finish(_ settings: inout Settings) throws
}

extension SettingGroup {
    static func finish(_ settings: inout Settings) {}
}
