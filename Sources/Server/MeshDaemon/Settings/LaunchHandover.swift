// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshAPI
import MeshRuntime

/// Passes a `SettingsLaunch` across the `exec` of a restart, or to a check. Going back to working
/// settings thus needs neither a service manager nor a writable disk.
enum LaunchHandover {
    /// This name avoids the prefix `MESH_`, which is reserved for settings.
    static let variable: String = "HOLDFAST_SETTINGS_LAUNCH"

    static let received: SettingsLaunch =
        ProcessInfo.processInfo.environment[variable]
        .flatMap { try? MeshJSON.decode(SettingsLaunch.self, from: Data($0.utf8)) }
        ?? SettingsLaunch()

    static func text(of launch: SettingsLaunch) throws -> String {
        String(decoding: try MeshJSON.encode(launch), as: UTF8.self)
    }

    static func store(_ launch: SettingsLaunch) throws { setenv(variable, try text(of: launch), 1) }
}
