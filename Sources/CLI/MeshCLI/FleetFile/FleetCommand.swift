// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

struct FleetCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "fleet", abstract: "Manage the whole fleet from one file.",
        subcommands: [
            FleetApply.self, FleetDiff.self, FleetExport.self, FleetHistory.self, FleetStatus.self,
        ])
}
