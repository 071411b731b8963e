// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshClient

struct IncidentExport: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "export", abstract: "Print discarded records for 'meshctl import'.",
        discussion: """
            The server that has discarded the records keeps them for 30 days. Run this on its admin \
            socket or the centre's. It exits with 2 if it has to leave something out.

            Example:
              meshctl incidents export discarded-1a2b3c4d orders --from shop1/b > lost.ndjson
            """)

    @Argument(help: "The incident.") var id: String
    @Argument(help: "The namespace.") var namespace: String
    @Option(help: "A server that has reported the incident, as NAME or SITE/NAME.") var from: String
    @OptionGroup var connection: Connection

    func run() async throws {
        var isComplete: Bool = true
        let lines = try await connection.client().discarded(id, namespace, at: from)
        do {
            for try await line in lines {
                guard line.starts(with: #"{"warning":"#.utf8) else {
                    Console.write(line + [10])
                    continue
                }
                for (level, text) in try JSONDecoder().decode(
                    [String: String].self, from: Data(line))
                {
                    Console.report("\(level): \(text)")
                }
                isComplete = false
            }
        } catch {
            throw Failure(
                "the export from \(from) is incomplete (\(error)); run it again", code: 69)
        }
        if !isComplete { throw ExitCode(2) }
    }
}
