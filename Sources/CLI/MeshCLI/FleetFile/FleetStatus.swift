// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshClient

struct FleetStatus: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "status", abstract: "Show which servers have their settings and upgrade.",
        discussion: """
            Run this against a central server. Exits with 2 until everything is done. The table \
            shows done, waiting, failed or unknown for these states of the JSON output:

              applied      The server runs with the declared settings, or its own override them.
              pending      It has not confirmed the change: it may be offline, or yet to join.
              waiting      It waits for its turn, or for its link to the centre.
              trying       It has restarted with the new settings.
              failed       It runs with its last working settings.
              held         It does not try a change that failed on a neighbour.
              partial      Its version does not accept some of the settings.
            """)

    private struct Row: Encodable {
        let site: String
        let node: String
        let settings: FleetChangesView.Status
        let reason: String?
        let upgrade: UpgradeStatus.State?
        let running: String?

        var name: String { "\(site)/\(node)" }
    }

    @OptionGroup var output: Output
    @OptionGroup var connection: Connection

    /// The servers of the last fleet file that are not members.
    private func absentServers(of fleet: FleetOverview, at client: NodeClient) async throws -> [Row]
    {
        guard !fleet.isPartial else { return [] }
        let declared: [String] = FleetMemory(fleet.state).declared("server")
        let absent: Set<String> = Set(declared).subtracting(fleet.servers.map(\.name))
        guard !absent.isEmpty else { return [] }
        let former: [PeerView] = try await client.quiet.peers().peers.filter { !$0.state.isMember }
        let departed: Set<String> = Set(former.map { "\($0.site)/\($0.node)" })
        return absent.sorted().compactMap { name in
            let parts: [String] = name.split(separator: "/").map(String.init)
            guard parts.count == 2 else { return nil }
            let fate: String =
                departed.contains(name) ? "has left or was revoked" : "has not joined"
            return Row(
                site: parts[0], node: parts[1], settings: .pending,
                reason: "it is in the fleet file, but \(fate)", upgrade: nil, running: nil)
        }
    }

    func run() async throws {
        let client: NodeClient = try connection.client()
        try await output.show {
            let fleet = try await FleetOverview(client)
            let upgrades: [String: UpgradeStatus.Server] = try await UpgradeStatus.servers(
                client, members: fleet.servers)
            let members: [Row] = fleet.servers.map {
                Row(
                    site: $0.site, node: $0.node, settings: $0.settingsStatus ?? .unknown,
                    reason: $0.settingsReason, upgrade: upgrades[$0.name]?.state,
                    running: upgrades[$0.name]?.running)
            }
            let rows: [Row] = try await members + absentServers(of: fleet, at: client)
            try output.list(rows, json: ["servers": rows], name: \.name) {
                output.table(
                    ["SERVER", "RUNNING", "UPGRADE", "SETTINGS", "REASON"],
                    rows.map { (row: Row) -> [String] in
                        let upgrade: String =
                            row.upgrade.map { ProgressWord.of($0.rawValue) } ?? "-"
                        let settings: String = ProgressWord.of(row.settings.rawValue)
                        return [row.name, row.running ?? "-", upgrade, settings, row.reason ?? "-"]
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
            if let reason { Console.warn("\(status): \(reason)") }
        }
        return .success
    }
}
