// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

struct Ask: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "ask", abstract: "Show another server's status, settings or log.",
        discussion: """
            The request travels over the mesh, so it also reaches servers behind NAT. Run it on a \
            central server.

            Examples:
              meshctl ask shop1/a status
              meshctl ask shop1/a why orders
            """)

    enum Topic: String, CaseIterable, ExpressibleByArgument {
        case status, why, discovery, logs, settings
    }

    @OptionGroup var output: Output
    @Argument(help: "The server's name, or SITE/NAME.") var server: String
    @Argument(help: "What to show.") var question = Topic.status
    @Argument(help: "The subject of 'why'. By default, the server on which you run this.")
    var subject: String?
    @OptionGroup var connection: Connection

    func validate() throws {
        guard subject == nil || question == .why else {
            throw ValidationError("only 'why' takes a subject")
        }
    }

    func run() async throws {
        let client = try connection.client()
        try await output.show {
            switch question {
            case .status: try Status.show(try await client.ask(server, "status"), output)
            case .why:
                try Why.show(try await client.ask(server, "why", subject: subject), output)
            case .discovery: try Discovery.show(try await client.ask(server, "discovery"), output)
            case .settings: try (await client.ask(server, "settings") as SettingsView).show(output)
            case .logs: try show(try await client.ask(server, "logs"))
            }
        }
    }

    private func show(_ view: LogLinesView) throws -> ExitCode {
        if output.isTable || output.output == .name {
            for line in view.lines { Console.line(line) }
        } else {
            try Console.json(view)
        }
        return .success
    }
}
