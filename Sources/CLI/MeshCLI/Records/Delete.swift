// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

struct Delete: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Delete a key.",
        discussion: """
            \(WriteTarget.discussion)

            Example:
              meshctl delete menu soup
            """)

    @OptionGroup var target: WriteTarget
    @OptionGroup var connection: Connection

    func run() async throws {
        let response = try await connection.client().delete(
            target.namespace, target.key, options: target.options)
        try WriteTarget.check(response)
    }
}
