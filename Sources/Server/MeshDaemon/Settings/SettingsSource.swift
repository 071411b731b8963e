// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials

/// Where settings come from, kept so that a reload or a child process can read the same ones.
struct SettingsSource: Sendable {
    var file: String?
    /// Values by key, which override the environment and the file.
    var flags: [String: String]
    let postgres: StoreFactory?

    func read() throws -> Settings {
        try Settings(
            file: file, environment: ProcessInfo.processInfo.environment, flags: flags,
            postgres: postgres)
    }

    /// An environment in which `meshd` without arguments has these settings.
    var environment: [String: String] {
        var environment: [String: String] = ProcessInfo.processInfo.environment
        environment["MESH_CONFIG"] = file
        for (key, value) in flags {
            environment["MESH_" + key.uppercased().replacing(".", with: "_")] = value
        }
        return environment
    }
}
