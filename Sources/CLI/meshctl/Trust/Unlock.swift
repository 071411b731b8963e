// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

/// An operator's word that a locked server gets the key of its records.
struct Unlock: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Release the escrowed key of a locked, encrypted server.",
        discussion: """
            A server that joined with --encrypted (--sealed) fetches its key from another server \
            at every start. A server on the same LAN supplies it automatically. A central server \
            supplies it only after this command, because a stolen server could connect from \
            anywhere. First confirm with someone on site that the server is there. If it was \
            stolen, run 'meshctl revoke' instead.

            Run this against a server that holds the key and that the locked server can reach. \
            'meshctl peers' on that server lists the locked servers that are waiting.
            """)

    @OptionGroup var connection: Connection
    @Argument(help: "The server: NAME, SITE/NAME or its node ID.") var server: String
    @Option(
        help:
            "The host that may receive the key. Required if requests come from several hosts, which means that one has a copy of the disk."
    )
    var from: String?
    @Option(help: "Confirm without a prompt by repeating the server's name.") var confirm: String?

    func run() async throws {
        let client = try connection.client()
        let name = server.split(separator: "/").last.map(String.init) ?? server
        try Console.demand(name, given: confirm, to: "release the key of \(server)")
        let view = try await client.unlock(server, from: from)
        Console.complain(
            "\(view.site)/\(view.node) at \(view.host) may fetch its key once within \(Console.age(view.holdsSeconds))"
        )
    }
}
