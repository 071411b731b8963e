// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshAPI
import MeshBasics
import MeshClient
import MeshCore
import MeshQuery

struct StatementCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "statement", abstract: "Manage and run saved SQL statements.",
        subcommands: [Create.self, Run.self, ListAll.self, Remove.self])

    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "create", abstract: "Create or replace a saved statement.",
            discussion: """
                Run this against a central server. Each server executes the statement over its own \
                data, for example with GET /v1/statements/cheap?max=500. A parameter that consists \
                of digits is bound as a number; use --parameter NAME:text to bind it as text.

                A caller who may run the statement sees its full result, whatever their other \
                permissions. To show each only their own records, use WHERE _writer = caller(). \
                A client needs a token with --allow _statements:r:NAME.

                Example:
                  meshctl statement create cheap --parameter max \\
                    'SELECT name FROM menu WHERE cents < ?'
                """)

        @Argument(help: "The name of the statement.") var name: String
        @Argument(help: "One SELECT statement, as for 'meshctl sql'.") var statement: String
        @Option(
            name: .customLong("parameter"), help: "The name of the next ? placeholder. Repeatable.")
        var parameters: [String] = []
        @OptionGroup var connection: Connection

        func run() async throws {
            let client: NodeClient = try connection.client()
            let declared = FleetFile.Statement(sql: statement, parameters: parameters)
            // The review reports it if the caller may not list statements.
            let old: FleetFile.Statement? = try? await client.quiet.statements().statements
                .first { $0.name == name }
                .map { FleetFile.Statement(sql: $0.sql, parameters: $0.parameters) }
            try await FleetReview.report(at: client) { review in
                let risks: [String] = review.risks(replacing: old, with: declared, named: name)
                try Consent.require(risks)
                return risks.isEmpty ? try review.warnings(about: declared) : []
            }
            try await client.define(
                StatementView(name: name, sql: statement, parameters: parameters))
        }
    }

    struct Run: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "run", abstract: "Run a saved statement.",
            discussion: """
                Example:
                  meshctl statement run cheap max=500
                """)

        @OptionGroup var output: Output
        @Argument(help: "The name of the statement.") var name: String
        @Argument(help: "The parameters, as NAME=VALUE.") var values: [String] = []
        @OptionGroup var format: CSVOptions
        @OptionGroup var part: PartitionOption
        @OptionGroup var connection: Connection

        func run() async throws {
            let given: [(String, String)] = try values.map { value in
                guard value.contains("=") else {
                    throw ValidationError(
                        "invalid parameter '\(value)'; expected NAME=VALUE, such as from=20261201")
                }
                return QueryCommand.sides(of: value)
            }
            let client = try part.client(connection)
            try await output.show {
                if format.csv {
                    return try await format.print(.statement(name, given), from: client)
                }
                let response = try await QueryOutput.whenIndexed {
                    try await client.run(statement: name, given)
                }
                return try SQLCommand.show(response, output)
            }
        }
    }

    struct ListAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "List the statements that you may run.")

        @OptionGroup var output: Output
        @OptionGroup var connection: Connection

        func run() async throws { try await output.repeating(show) }

        private func show() async throws {
            let view = try await connection.client().statements()
            let rows = view.statements.map {
                [
                    $0.name, $0.parameters.isEmpty ? "-" : $0.parameters.joined(separator: " "),
                    $0.sql,
                ]
            }
            try output.list(view.statements, json: view, name: \.name) {
                output.table(["STATEMENT", "PARAMETERS", "SQL"], rows)
            }
        }
    }

    struct Remove: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "remove", abstract: "Remove a saved statement.")

        @Argument(help: "The name of the statement.") var name: String
        @OptionGroup var connection: Connection

        func run() async throws {
            let client: NodeClient = try connection.client()
            try Consent.require(["clients lose the statement \(name)"])
            try await client.remove(statement: name)
        }
    }
}

extension NamespaceCommand {
    struct Schema: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "schema", abstract: "Show, set or remove the JSON Schema of a namespace.",
            discussion: """
                The file holds a JSON Schema (draft 2020-12), such as pydantic generates. It cannot \
                refer to other documents. Set it on a central server. Each server validates the \
                writes of its own clients. Existing records and records replicated from peers are \
                not validated.

                An offline client may have queued writes that a new schema rejects. Use --dry-run \
                to see which existing records would fail, and update the clients first. If any \
                would, the change needs consent.

                Examples:
                  meshctl namespace schema menu menu.schema.json --dry-run
                  meshctl namespace schema menu menu.schema.json
                """)

        @Argument(help: "The namespace.") var name: String
        @Argument(
            help: "The schema file, or - for standard input. Omit it to show the current schema.")
        var file: String?
        @Flag(help: "Remove the schema.") var remove = false
        @Flag(
            name: [.customLong("dry-run"), .customLong("try")],
            help: "List the existing records that fail validation, and change nothing.")
        var isTrial = false
        @OptionGroup var connection: Connection

        func validate() throws {
            guard !remove || (file == nil && !isTrial) else {
                throw ValidationError("--remove cannot be combined with a file or --dry-run")
            }
            guard !isTrial || file != nil else {
                throw ValidationError("--dry-run (--try) needs a schema file")
            }
        }

        func run() async throws {
            let client = try connection.client()
            if remove { return try await client.removeSchema(of: name) }
            guard let file else { return Console.write(try await client.schema(of: name) + [10]) }
            let bytes: [UInt8] =
                file == "-"
                ? try SystemFile.standardInput.readWhole()
                : Array(try FileManager.default.readFile(file))
            guard isTrial else { return try await define(bytes, at: client) }
            let schema: ValueSchema
            do throws(QueryError) { schema = try ValueSchema(decoding: bytes) } catch {
                throw Failure(error.description)
            }
            let trial = try await SchemaTrial(schema, of: name, at: client) {
                Console.line($0)
            }
            Console.report(trial.summary)
            if trial.rejectedCount > 0 { throw ExitCode(2) }
        }

        /// The server is left to refuse a malformed schema or an unknown namespace.
        private func define(_ document: [UInt8], at client: NodeClient) async throws {
            do {
                if let schema = try? ValueSchema(decoding: document) {
                    try Consent.require(await SchemaTrial.risks(of: schema, in: name, at: client))
                }
            } catch let problem as Problem {
                Console.warn("the existing records were not checked: \(problem.detail)")
            }
            try await client.define(schema: document, of: name)
        }
    }
}
