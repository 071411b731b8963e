// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshAPI
internal import MeshBasics
internal import MeshCore
internal import MeshCrypto
package import MeshIdentity
internal import MeshReplication
package import MeshRuntime
internal import MeshTrust

/// The file `settings.json` in a data directory. A server needs its declared settings before it
/// can open or decrypt its store.
package struct SavedSettings: Codable, Equatable, Sendable {
    private static let byteCountMax: Int = 1 << 20

    package var progress: SettingsRollout.Progress = SettingsRollout.Progress(working: [:])
    /// The signed changes that decide the settings, in hexadecimal. Without them, a store that is
    /// new or being refilled would look as if the operator had withdrawn every setting.
    var changes: [String] = []

    package init() {}

    /// Until the file exists, the settings in the server's ticket count as working.
    package init(in directory: DataDirectory) throws {
        let path: String = Self.path(in: directory)
        if FileManager.default.fileExists(atPath: path) {
            let bytes: [UInt8] = try SystemFile(path).read(upTo: Self.byteCountMax)
            self = try MeshJSON.decode(Self.self, from: Data(bytes))
        } else {
            try Sodium.start()
            let state = FleetState(try directory.provisionedChanges())
            if state.declarations.isEmpty { return }
            let own: Certificate = try directory.identity().certificate
            progress.working = state.settings(of: own)
            changes = state.settingsChanges(of: own).map { Hex.encode($0.encoded) }
        }
        progress.working = SettingsRollout.accepted(progress.working)
    }

    package static func path(in directory: DataDirectory) -> String {
        directory.path + "/settings.json"
    }

    func save(in directory: DataDirectory) throws {
        try DataDirectory.write(
            Array(try MeshJSON.encode(self)), to: Self.path(in: directory), mode: 0o600)
    }

    /// Leaves out the changes that a key rotation has made invalid.
    func state(under root: RootDocument) -> FleetState {
        FleetState(
            changes.compactMap { Hex.decode($0) }
                .compactMap { try? FleetChange(decoding: $0, root: root) }
                .filter { $0.isValid(under: root) })
    }
}

extension FleetState {
    func settings(of server: Certificate) -> [String: String] {
        effective(
            RemoteSettings.topic, site: server.ticket.site, node: server.ticket.node,
            groups: withCurrentGroups(server).groups)
    }

    /// The changes in force that decide a server's settings, in ascending precedence.
    func settingsChanges(of server: Certificate) -> [FleetChange] {
        let site: String = server.ticket.site
        let memberships: [FleetChange.Setting] = groups(of: site).keys.sorted().map {
            .membership(group: $0, site: site, isMember: true)
        }
        let declarations: [FleetChange.Setting] = Declaration.Subject
            .including(
                site: site, node: server.ticket.node, groups: withCurrentGroups(server).groups
            )
            .map {
                .declaration(Declaration(topic: RemoteSettings.topic, subject: $0, values: [:]))
            }
        return (memberships + declarations).compactMap(latest(of:))
    }
}
