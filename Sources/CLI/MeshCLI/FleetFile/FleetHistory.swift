// SPDX-License-Identifier: Apache-2.0

import ArgumentParser

struct FleetHistory: AsyncParsableCommand {
    private static let countMax: Int = 100

    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "history", abstract: "List the last 100 revisions that were applied.")

    @Argument(help: "Print the plan of this revision.") var revision: String?
    @OptionGroup var output: Output
    @OptionGroup var connection: Connection

    func run() async throws {
        try await output.repeating {
            let overview = try await FleetOverview(connection.client())
            let all: [FleetRevision] = FleetMemory(overview.state).revisions
            guard let revision else { return try list(Array(all.suffix(Self.countMax))) }
            guard let found = all.last(where: { $0.id == revision }) else {
                throw Failure("no revision '\(revision)' (run: meshctl fleet history)", code: 4)
            }
            try output.document(found, names: [found.id]) {
                for line in found.plan { Console.line(line) }
            }
        }
    }

    private func list(_ revisions: [FleetRevision]) throws {
        let rows: [[String]] = revisions.map {
            [
                $0.id, Console.date($0.timeMs), $0.author, "\($0.changeCount)",
                $0.isComplete ? "done" : "unfinished",
            ]
        }
        try output.list(revisions, json: revisions, name: \.id) {
            output.table(["REVISION", "TIME", "AUTHOR", "CHANGES", "STATE"], rows)
        }
    }
}
