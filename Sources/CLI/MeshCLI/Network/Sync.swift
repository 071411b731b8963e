// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

struct Sync: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "sync", abstract: "Start anti-entropy with all linked peers now.",
        discussion: """
            Returns at once. Servers also do this by themselves, about every 15 s.

            Example:
              meshctl sync
            """)

    @OptionGroup var connection: Connection

    func run() async throws { try await connection.client().syncNow() }
}
