// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

struct Delete: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Delete a key.",
        discussion: """
            \(Durability.discussion)

            Example:
              meshctl delete menu soup
            """)

    @OptionGroup var place: SiteOption
    @OptionGroup var durability: Durability
    @Argument(help: "The namespace.") var namespace: String
    @Argument(help: "The key.") var key: String
    @OptionGroup var connection: Connection

    func run() async throws {
        try Durability.check(
            try await connection.client().delete(namespace, key, options: durability.options(place))
        )
    }
}
