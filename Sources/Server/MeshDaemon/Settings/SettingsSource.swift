// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import Mesh
import MeshRuntime

/// Where settings come from, kept so that a reload or a child process can read the same ones.
struct SettingsSource: Sendable {
    /// These name the configuration file, or are read by `meshctl` in the same shell.
    private static let otherVariables: Set<String> = [
        "MESH_CONFIG", "MESH_URL", "MESH_TOKEN_FILE", "MESH_AUTHORITY", "MESH_PASSPHRASE_FILE",
        "MESH_CONTEXT", "MESH_KEYS",
    ]

    var file: String?
    /// Values by key, which override the environment and the file.
    var flags: [String: String]
    let postgres: StoreFactory?
    /// The encoded `SettingsLaunch` for a child process.
    var launch: String?

    /// Settings from a pipe cannot be read again.
    var isRepeatable: Bool {
        var status: stat = stat()
        return file.map { stat($0, &status) == 0 && status.st_mode & S_IFMT == S_IFREG } ?? true
    }

    /// Collects the settings without checking them against each other. An unknown key is an error.
    func given() throws -> GivenSettings {
        let environment: [String: String] = ProcessInfo.processInfo.environment
        let variables: [String: String] = environment.filter { name, _ in
            name.hasPrefix("MESH_") && !Self.otherVariables.contains(name)
        }
        var given = try GivenSettings(file: file, variables: variables, flags: flags)
        try given.addDeclared(
            LaunchHandover.received.values, credentials: environment["CREDENTIALS_DIRECTORY"])
        return given
    }

    func read() throws -> Settings {
        var settings = try Settings(
            given(), environment: ProcessInfo.processInfo.environment, postgres: postgres)
        settings.mesh.provesUplink =
            LaunchHandover.received.trial?.required.contains(.uplink) == true
        return settings
    }

    /// An environment in which `meshd` without arguments has these settings.
    var environment: [String: String] {
        var environment: [String: String] = ProcessInfo.processInfo.environment
        environment["MESH_CONFIG"] = file
        environment[LaunchHandover.variable] = launch
        for (key, value) in flags {
            environment["MESH_" + key.uppercased().replacing(".", with: "_")] = value
        }
        return environment
    }
}
