// SPDX-License-Identifier: Apache-2.0

import Logging
import Mesh
import MeshAPI
import MeshReplication
import MeshRuntime

/// The side of `meshd` in applying the settings that an operator declares over the mesh.
struct DeclaredSettings: SettingsHost {
    /// A reason must fit into the server's health report beside its other issues.
    private static let reasonCountMax: Int = 240

    let source: SettingsSource
    let given: GivenSettings
    let defaults: [String: String]
    let readiness: Readiness
    let logger: Logger

    var launch: SettingsLaunch { LaunchHandover.received }
    var saved: SavedSettings { given.saved }
    var isListening: Bool { get async { await readiness.isComplete } }

    var local: [SettingsView.Entry] {
        given.local.values.map {
            let value: String? = $0.setting.traits.contains(.confidential) ? nil : $0.text
            return SettingsView.Entry(name: $0.key, value: value, source: $0.origin)
        }
    }

    func obstacle(to values: [String: String]) async -> SettingsFailure? {
        guard source.isRepeatable else {
            return SettingsFailure("its own settings file cannot be read again")
        }
        do {
            var candidate: SettingsSource = source
            candidate.launch = try LaunchHandover.text(of: SettingsLaunch(values: values))
            try await ReloadCheck.run(candidate)
            return nil
        } catch {
            if !Task.isCancelled {
                logger.log(.settingsWrong, "The declared settings fail the check: \(error)")
            }
            return Self.failure(error, among: Set(values.keys).subtracting(given.local.keys))
        }
    }

    /// How to start again after an error; nil if the declared settings are not its cause.
    ///
    /// Settings that once worked may fail later, such as an address that the host has lost. The
    /// server then starts without the one that the error names, so that a correction can arrive.
    static func fallback(after error: any Error, from source: SettingsSource) -> SettingsLaunch? {
        guard source.isRepeatable, let given: GivenSettings = try? source.given() else {
            return nil
        }
        let names: Set<String> = Set(given.declared.keys).subtracting(given.local.keys)
        var launch: SettingsLaunch = LaunchHandover.received
        if launch.trial != nil, launch.values != given.saved.progress.working {
            return SettingsLaunch(failure: failure(error, among: names))
        }
        guard let culprit = GivenSettings.firstName(in: "\(error)", among: names) else {
            return nil
        }
        launch.trial = nil
        launch.values = given.declared.filter { $0.key != culprit }
        return launch
    }

    /// Other errors than those about declared settings may quote a secret, so they are not sent.
    private static func failure(_ error: any Error, among names: Set<String>) -> SettingsFailure {
        let text: String = "\(error)"
        guard let name: Substring = GivenSettings.firstName(in: text, among: names) else {
            return SettingsFailure("it would not start; its log has the error")
        }
        let reason: Substring = text[name.startIndex...]
        return SettingsFailure(
            reason.prefix(reasonCountMax) + (reason.count > reasonCountMax ? "…" : ""))
    }
}
