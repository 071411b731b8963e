// SPDX-License-Identifier: Apache-2.0

import MeshReplication
import Logging
import Mesh
import MeshCore
import MeshHTTP

/// The validated configuration of a node. Each `Setting` writes its value here.
struct Settings {
    var mesh: MeshConfiguration = MeshConfiguration(dataDirectory: "")
    var api: APIConfiguration = APIConfiguration(adminSocket: "")
    var logLevels: LogLevels = LogLevels(general: .info, bySubsystem: [:])
    var isJSONLog: Bool = false
    var joinTicket: String?
    var database: StoreOptions = StoreOptions()
    var store: any StoreChoice = SQLiteChoice()
    let postgres: StoreFactory?
    let given: GivenSettings

    /// The keys that a flag, a variable or the file sets.
    var explicit: Set<String> { Set(given.byKey.keys) }

    /// These name the configuration file, or are read by `meshctl` in the same shell.
    private static let otherVariables: Set<String> = [
        "MESH_CONFIG", "MESH_URL", "MESH_TOKEN_FILE", "MESH_AUTHORITY", "MESH_PASSPHRASE_FILE",
        "MESH_CONTEXT", "MESH_KEYS",
    ]

    /// Flags override the environment, which overrides the file. An unknown key is an error.
    ///
    /// - Parameter flags: what the command line gave, by key.
    init(
        file: String?, environment: [String: String], flags: [String: String],
        postgres: StoreFactory?
    ) throws {
        self.postgres = postgres
        let variables: [String: String] = environment.filter { name, _ in
            name.hasPrefix("MESH_") && !Self.otherVariables.contains(name)
        }
        given = try GivenSettings(file: file, variables: variables, flags: flags)
        do {
            for group in Setting.groups {
                for setting in group.settings {
                    try setting.apply(&self, given.byKey[setting.key]?.value)
                }
                try group.finish(&self)
            }
            try checkAcrossGroups()
        } catch let error as SettingsError {
            throw given.locating(error)
        }
        mesh.vmClockDevice = environment["VMCLOCK_DEVICE"]
        mesh.credentials = environment["CREDENTIALS_DIRECTORY"]
        // systemd separates several directories with colons.
        mesh.runtimeDirectory = environment["RUNTIME_DIRECTORY"]?.split(separator: ":").first
            .map(String.init)
    }

    private func checkAcrossGroups() throws(SettingsError) {
        if mesh.siteAddress != nil,
            !["0.0.0.0", "::"].contains(Address(api.listen ?? "")?.bareHost)
        {
            throw SettingsError(
                "site.address requires http.listen to be 0.0.0.0:PORT, so that the API is served on the shared address"
            )
        }
        if let refusal = api.refusal { throw SettingsError(refusal) }
    }
}
