// SPDX-License-Identifier: Apache-2.0

import Logging
import Mesh
import MeshCore
import MeshHTTP
import MeshReplication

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

    /// The keys that a flag, a variable, the file or a declaration sets.
    var explicit: Set<String> { Set(given.byKey.keys) }

    /// The value that each setting would have if nothing gave it, as far as that is known.
    var defaults: [String: String] {
        var defaults: [String: String] = Setting.byKey.compactMapValues(\.defaultText)
        // This one depends on the ticket.
        defaults["http.listen"] = api.isListenExplicit ? nil : api.listen
        return defaults
    }

    init(_ given: GivenSettings, environment: [String: String], postgres: StoreFactory?) throws {
        self.given = given
        self.postgres = postgres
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
