// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Mesh
import MeshIdentity
import MeshReplication
import MeshRuntime

/// The settings that flags, variables, the file and declarations give, in that order of precedence.
struct GivenSettings {
    private(set) var byKey: [String: GivenSetting] = [:]
    /// Those that do not come from declarations.
    private(set) var local: [String: GivenSetting] = [:]
    /// The declared values of this process, including those that local ones override.
    private(set) var declared: [String: String] = [:]
    private(set) var saved: SavedSettings = SavedSettings()

    /// - Parameter variables: the environment variables that are meant as settings.
    init(file: String?, variables: [String: String], flags: [String: String]) throws {
        try add(
            flags.sorted { $0.key < $1.key }.map { key, text in
                let origin: String = "--" + Setting.flag(of: key)
                let setting: Setting = try GivenSetting.setting(named: key, origin: origin)
                return try GivenSetting(setting, text: text, origin: origin)
            })
        try add(
            variables.sorted { $0.key < $1.key }.map { name, text in
                let key = name.dropFirst("MESH_".count).lowercased().replacing("_", with: ".")
                let setting: Setting = try GivenSetting.setting(named: key, origin: "$\(name)")
                return try GivenSetting(setting, text: text, origin: "$\(name)")
            })
        if let file { try add(SettingsFile(path: file).read()) }
        local = byKey
    }

    /// Adds the values of a launch, or else the last working ones from the data directory.
    mutating func addDeclared(_ values: [String: String]?, credentials: String?) throws {
        let directory = DataDirectory(
            byKey["data"]?.text ?? DataGroup.defaultPath, credentials: credentials)
        do { saved = try SavedSettings(in: directory) } catch {
            // The running server gets them again from its store.
            report("warning: ignoring \(SavedSettings.path(in: directory)): \(error)")
        }
        declared = SettingsRollout.accepted(values ?? saved.progress.working)
        let origin: String = "the fleet file"
        try add(
            declared.map {
                try GivenSetting(
                    GivenSetting.setting(named: $0, origin: origin), text: $1, origin: origin)
            })
    }

    static func firstName(in error: String, among names: Set<String>) -> Substring? {
        error.split { $0.isWhitespace || ":,;()".contains($0) }.first { names.contains(String($0)) }
    }

    /// Adds the settings of one source. Those that were added earlier take precedence.
    private mutating func add(_ settings: [GivenSetting]) throws(SettingsError) {
        var source: [String: GivenSetting] = [:]
        for setting in settings {
            if let first = source.updateValue(setting, forKey: setting.key) {
                throw SettingsError(
                    "\(setting.origin): \(setting.key) is already set at \(first.origin)")
            }
        }
        byKey.merge(source) { higher, _ in higher }
    }

    /// Prefixes an error with the origin of the first given setting that it names.
    func locating(_ error: SettingsError) -> SettingsError {
        let name: Substring? = Self.firstName(in: error.description, among: Set(byKey.keys))
        guard let setting = name.flatMap({ byKey[String($0)] }) else { return error }
        return SettingsError("\(setting.origin): \(error)")
    }

    var listing: String {
        byKey.sorted { $0.key < $1.key }.map { "\($0) = \($1.text)\t# \($1.origin)\n" }.joined()
    }

    /// The options that a command line gives more than once with different values. The last one
    /// counts, which scripts use to override a default.
    static func overriddenOptions(in arguments: [String]) -> [String] {
        var values: [String: Set<String>] = [:]
        for (index, argument) in arguments.enumerated() where argument.hasPrefix("--") {
            let name = String(argument.prefix { $0 != "=" })
            let next = arguments.dropFirst(index + 1).first.flatMap {
                $0.hasPrefix("--") ? nil : $0
            }
            let value = name == argument ? next : String(argument.dropFirst(name.count + 1))
            values[name, default: []].insert(value ?? "")
        }
        return values.filter { $1.count > 1 }.keys.sorted()
    }
}
