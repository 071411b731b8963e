// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

struct Get: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "get", abstract: "Print the value of a key.",
        discussion: """
            Prints the value exactly as it was written. Exits with 4 if the key has no value. \
            Warns on standard error if the key has siblings (concurrent versions).

            Example:
              meshctl get menu soup
            """)

    @OptionGroup var place: SiteOption
    @Argument(help: "The namespace.") var namespace: String
    @Argument(help: "The key.") var key: String
    @Flag(help: "Print all concurrent versions as JSON.") var siblings = false
    @OptionGroup var connection: Connection

    func run() async throws {
        let client = try connection.client()
        if siblings {
            let view = try await client.siblings(namespace, key, site: place.site)
            for record in view.records { try Console.json(record) }
            return
        }
        let value = try await client.value(namespace, key, site: place.site)
        Console.write(value.body)
        if Console.isTerminal, value.body.last != 10 { Console.line() }
        if Console.isTerminal, Console.isErrorTerminal, let writer = value.metadata.writer {
            Console.report("written by \(writer)")
        }
        if value.siblings > 0 {
            Console.report(
                "other concurrent versions of this key: \(value.siblings) (see --siblings)")
        }
    }
}
