// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

struct FleetExport: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "export", abstract: "Print the mesh's configuration as a fleet file.",
        discussion: """
            The file holds no secrets and no records.

            Example:
              meshctl fleet export > fleet.yaml
            """)

    @OptionGroup var keys: KeysOption
    @OptionGroup var connection: Connection

    func run() async throws {
        let sections: [any FleetSection] = try await ManagedMesh(
            try keys.unlockedFolder(for: connection), at: connection
        ).observe()
        var file = FleetFile()
        // The servers decide which sites exist.
        for section in sections where section is ServerSection {
            try await section.export(into: &file)
        }
        for section in sections where !(section is ServerSection) {
            try await section.export(into: &file)
        }
        Console.write(try FleetFileWriter.text(of: file).utf8)
    }
}
