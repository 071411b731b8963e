// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshClient

struct IncidentsCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "incidents", abstract: "List, show and acknowledge damage to data.",
        subcommands: [List.self, Show.self, Ack.self, IncidentExport.self],
        defaultSubcommand: List.self)

    struct Selection: ParsableArguments {
        @Option(sitesOr: "all") var site: SiteSelection
        @OptionGroup var connection: Connection

        /// Returns the incidents with this ID, which several sites may share; all of them for nil.
        func incidents(withID id: String?) async throws -> [IncidentView] {
            let client: NodeClient = try connection.client()
            let all: [IncidentView] = try await client.incidents(site: site.name).incidents
            if let id, !all.contains(where: { $0.id == id }) {
                throw Problem(.notFound, "there is no incident '\(id)' (run: meshctl incidents)")
            }
            return all.filter { $0.id == id ?? $0.id }
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "list", abstract: "List incidents.",
            discussion: """
                Exits with 2 if any is open. Acknowledged ones are listed for 30 days.

                Example:
                  meshctl incidents list --site shop1
                """)

        @OptionGroup var output: Output
        @OptionGroup var selection: Selection

        func run() async throws {
            try await output.show {
                let all: [IncidentView] = try await selection.incidents(withID: nil)
                try output.list(all, json: IncidentsView(all), name: \.id) {
                    IncidentsCommand.table(all, output)
                }
                return all.contains { $0.acknowledged == nil } ? ExitCode(2) : .success
            }
        }
    }

    struct Show: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "show", abstract: "Show up to 50 records that an incident has affected.",
            discussion: """
                KEY is - if this server does not hold the key, or the token may not read it.

                Example:
                  meshctl incidents show rollback-5d41402a
                """)

        @OptionGroup var output: Output
        @Argument(help: "The incident's ID.") var id: String
        @OptionGroup var selection: Selection

        func run() async throws {
            try await output.repeating {
                for listed in try await selection.incidents(withID: id) {
                    try show(try await selection.connection.client().details(of: listed))
                }
            }
        }

        private func show(_ incident: IncidentView) throws {
            let records: [IncidentView.Record] = incident.records ?? []
            try output.document(incident, names: records.compactMap(\.key)) {
                IncidentsCommand.table([incident], output)
                Console.line("\(incident.server): \(incident.message)")
                Console.line("reported by \(incident.reporters.joined(separator: ", "))")
                if records.isEmpty { return }
                let rows: [[String]] = records.map {
                    [$0.scope, $0.key ?? "-", $0.number?.description ?? "-", $0.series ?? "-"]
                }
                Console.table(
                    ["SCOPE", "KEY", "NUMBER", "SERIES"], rows, noHeaders: output.noHeaders)
            }
        }
    }

    struct Ack: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "ack", abstract: "Acknowledge an incident, which ends its health issue.",
            discussion: """
                This repairs nothing. New damage reopens the incident.

                Example:
                  meshctl incidents ack --all --site shop1
                """)

        @Argument(help: "The incident's ID.") var id: String?
        @Flag(help: "Acknowledge every open incident.") var all: Bool = false
        @OptionGroup var selection: Selection

        func validate() throws {
            if all == (id != nil) { throw ValidationError("give either an incident's ID or --all") }
        }

        func run() async throws {
            let open = try await selection.incidents(withID: id).filter { $0.acknowledged == nil }
            if open.isEmpty { Console.line("there is nothing to acknowledge") }
            for incident in open {
                try await selection.connection.client().acknowledge(incident)
                Console.line("acknowledged \(incident.id) at \(incident.site)")
            }
        }
    }

    private static func table(_ incidents: [IncidentView], _ output: Output) {
        let rows: [[String]] = incidents.map {
            [
                $0.id, $0.acknowledged == nil ? "open" : "acknowledged", $0.server,
                "\($0.count)\($0.complete ? "" : "+")", Console.date($0.noticed), $0.site,
            ]
        }
        Console.table(
            ["ID", "STATE", "SERVER", "COUNT", "NOTICED", "SITE"], rows, noHeaders: output.noHeaders
        )
    }
}
