// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshClient

struct FleetStatus: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "status", abstract: "Show which servers have their settings and upgrade.",
        discussion: """
            Run this against a central server. Exits with 2 until everything is applied.

              applied      The server runs with the declared settings, or its own override them.
              pending      It has not confirmed the change, perhaps because it is offline.
              waiting      It waits for its turn, or for its link to the centre.
              trying       It has restarted with the new settings.
              failed       It runs with its last working settings.
              held         It does not try a change that failed on a neighbour.
              partial      Its version does not accept some of the settings.
              unsupported  Its version is too old for declared settings.
            """)

    private struct Row: Encodable {
        let site: String
        let node: String
        let settings: FleetChangesView.Status
        let reason: String?
        let upgrade: UpgradeStatus.State?

        var name: String { "\(site)/\(node)" }
    }

    @OptionGroup var output: Output
    @OptionGroup var connection: Connection

    func run() async throws {
        let client: NodeClient = try connection.client()
        try await output.show {
            let fleet = try await FleetOverview(client)
            let upgrades: [String: UpgradeStatus.State] = try await UpgradeStatus.servers(
                client, members: fleet.servers)
            let rows: [Row] = fleet.servers.map {
                Row(
                    site: $0.site, node: $0.node, settings: $0.settingsStatus ?? .unknown,
                    reason: $0.settingsReason, upgrade: upgrades["\($0.site)/\($0.node)"])
            }
            try output.list(rows, json: ["servers": rows], name: \.name) {
                output.table(
                    ["SERVER", "UPGRADE", "SETTINGS", "REASON"],
                    rows.map {
                        [
                            $0.name, $0.upgrade?.rawValue ?? "-", $0.settings.rawValue,
                            $0.reason ?? "-",
                        ]
                    })
            }
            let isApplied: Bool = rows.allSatisfy {
                $0.settings == .applied && $0.upgrade ?? .installed == .installed
            }
            return isApplied && !fleet.isPartial ? .success : ExitCode(2)
        }
    }
}

extension SettingsView {
    func show(_ output: Output) throws -> ExitCode {
        try output.list(settings, json: self, name: \.name) {
            output.table(
                ["SETTING", "VALUE", "SOURCE", "DECLARED"],
                settings.map { [$0.name, $0.value ?? "-", $0.source, $0.declared ?? "-"] })
            if let reason { Console.report("! \(status): \(reason)") }
        }
        return .success
    }
}
