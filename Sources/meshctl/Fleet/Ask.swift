// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

/// Another server's own answer.
struct Ask: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Asks another server how it is, over the mesh.",
        discussion: """
            The answer is the server's own, also where it stands behind a router and only its neighbour is linked with the \
            centre. Only servers of the centre ask others.
            """)

    enum Question: String, CaseIterable, ExpressibleByArgument {
        case status, why, discovery, logs
    }

    @OptionGroup var connection: Connection
    @OptionGroup var output: Output
    @Argument(help: "The server's name, or SITE/NAME.") var server: String
    @Argument(help: "status, why, discovery or logs.") var question = Question.status
    @Argument(
        help: "What 'why' is about, as that server knows it; the server that you ask, if not given."
    )
    var subject: String?

    func validate() throws {
        guard subject == nil || question == .why else {
            throw ValidationError("only 'why' is about something")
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
