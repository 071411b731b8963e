// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

struct DigestCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "digest", abstract: "Show the Merkle root of each scope.",
        discussion: """
            Two servers hold the same records of a scope exactly when their roots are equal.

            Example:
              meshctl digest orders@site/shop1
            """)

    @OptionGroup var output: Output
    @OptionGroup var part: PartitionOption
    @Argument(help: "Show only this scope, such as orders@site/s12.") var scope: String?
    @OptionGroup var connection: Connection

    func run() async throws {
        let client = try part.client(connection)
        try await output.repeating {
            let view = try await client.digest(scope)
            try output.list(view.digests, json: view, name: { "\($0.scope) \($0.root)" }) {
                let rows = view.digests.map { digest in
                    [
                        digest.scope,
                        output.output == .wide ? digest.root : String(digest.root.prefix(16)),
                        "\(digest.records)", "\(digest.logs.count)",
                        "\(Console.saturatingSum(digest.logs.map(\.frontier)))",
                    ]
                }
                output.table(["SCOPE", "ROOT", "RECORDS", "AUTHORS", "FRONTIER"], rows)
            }
        }
    }
}
