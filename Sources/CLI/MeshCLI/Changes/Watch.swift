// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

struct Watch: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "watch", abstract: "Stream changes as JSON, one per line.",
        discussion: """
            The stream includes checkpoint lines. Pass a checkpoint to --since to resume from it, \
            on this server or another server of the same site.

            Example:
              meshctl watch menu
            """)

    @OptionGroup var part: PartitionOption
    @Argument(help: "Show only this namespace.") var namespace: String?
    @Option(help: "A checkpoint to resume from, or 'now' for new changes only.") var since = "now"
    @OptionGroup var connection: Connection

    func run() async throws {
        let client = try part.client(connection)
        for try await line in try await client.changes(since: since, namespace: namespace) {
            switch line {
            case .change(let record): try Console.json(record)
            case .checkpoint(let cursor): try Console.json(["checkpoint": cursor])
            }
        }
    }
}
