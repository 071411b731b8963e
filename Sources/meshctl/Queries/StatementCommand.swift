// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import MeshAPI
import MeshClient
import MeshCore
import MeshQuery

/// Statements in SQL that an operator writes once, and others run.
struct StatementCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "statement", abstract: "Keeps statements in SQL for others to run.",
        subcommands: [Create.self, Run.self, ListAll.self, Remove.self])

    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Writes a statement, in the place of the one before.",
            discussion: """
                Whoever may run it sees what it gives, whatever else he may read: on the server's own host everybody, elsewhere
                tokens with --allow _statements:r:NAME. For example, at the centre:

                    meshctl statement create sales 'SELECT site, sum(cents) FROM orders WHERE day >= ? GROUP BY site' --parameter from

                Each server runs it over what it holds: GET /v1/statements/sales?from=20261201. A value of digits is a number; for a
                field that holds them as text say --parameter code:text.
                """)

        @OptionGroup var connection: Connection
        @Argument(help: "Its name.") var name: String
        @Argument(help: "One SELECT, as 'meshctl sql' takes it.") var statement: String
        @Option(name: .customLong("parameter"), help: "What fills the next ?; may be given again.")
        var parameters: [String] = []

        func run() async throws {
            try await connection.client().define(
                StatementView(name: name, sql: statement, parameters: parameters))
        }
    }

    struct Run: AsyncParsableCommand {
        static let configuration = CommandConfiguration(abstract: "Shows what a statement gives.")

        @OptionGroup var connection: Connection
        @OptionGroup var output: Output
        @Argument(help: "Its name.") var name: String
        @Argument(help: "Its parameters, as from=20261201.") var values: [String] = []
        @Flag(help: "Print CSV.") var csv = false

        func run() async throws {
            let given = try values.map { value in
                let sides = value.split(
                    separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
                guard sides.count == 2 else {
                    throw ValidationError("'\(value)' is not like from=20261201")
                }
                return (String(sides[0]), String(sides[1]))
            }
            let client = try connection.client()
            try await output.show {
                let answer = try await client.run(statement: name, given, asCSV: csv)
                return try SQLCommand.show(answer, output, asCSV: csv)
            }
        }
    }

    struct ListAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "Shows the statements that you may run.")

        @OptionGroup var connection: Connection
        @OptionGroup var output: Output

        func run() async throws {
            let view = try await connection.client().statements()
            guard output.isTable else { return try Console.json(view) }
            let rows = view.statements.map {
                [
                    $0.name, $0.parameters.isEmpty ? "-" : $0.parameters.joined(separator: " "),
                    $0.sql,
                ]
            }
            Console.table(["STATEMENT", "PARAMETERS", "SQL"], rows, noHeaders: output.noHeaders)
        }
    }

    struct Remove: AsyncParsableCommand {
        static let configuration = CommandConfiguration(abstract: "Takes a statement away.")

        @OptionGroup var connection: Connection
        @Argument(help: "Its name.") var name: String

        func run() async throws { try await connection.client().remove(statement: name) }
    }
}

extension NamespaceCommand {
    /// What the values of a namespace have to be.
    struct Schema: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Shows or says what the values of a namespace have to be.",
            discussion: """
                FILE holds JSON Schema (2020-12): type, enum, const, properties, required, additionalProperties, items, and limits of
                numbers, lengths and counts, and pattern. Each server refuses what its own apps write otherwise. What is there stays, and
                what other servers send is taken. Say it at the centre.

                An app that was cut off may still hold writes that a new schema refuses. See with --try what of the records that are
                there would be refused, and change the apps first.
                """)

        @OptionGroup var connection: Connection
        @Argument(help: "The namespace.") var name: String
        @Argument(help: "The file, or - for standard input; without it the schema is shown.")
        var file: String?
        @Flag(help: "Take the schema away.") var remove = false
        @Flag(name: .customLong("try"), help: "Only show which records would be refused.")
        var isTrial = false

        func validate() throws {
            guard !remove || (file == nil && !isTrial) else {
                throw ValidationError("--remove goes alone")
            }
            guard !isTrial || file != nil else { throw ValidationError("--try needs FILE") }
        }

        func run() async throws {
            let client = try connection.client()
            if remove { return try await client.removeSchema(of: name) }
            guard let file else { return Console.write(try await client.schema(of: name) + [10]) }
            let bytes: Data
            if file == "-" {
                bytes = FileHandle.standardInput.readDataToEndOfFile()
            } else {
                guard let data = FileManager.default.contents(atPath: file) else {
                    throw Failure("\(file) cannot be read")
                }
                bytes = data
            }
            guard isTrial else { return try await client.define(schema: Array(bytes), of: name) }
            let schema: ValueSchema
            do throws(QueryRefusal) { schema = try ValueSchema(decoding: Array(bytes)) } catch {
                throw Failure(error.description)
            }
            try await attempt(schema, client)
        }

        private func objection(_ schema: ValueSchema, _ record: RecordView) -> String? {
            guard ValueSchema.isJSON(record.contentType), let text = record.text
            else { return "it is no JSON, but \(record.contentType)" }
            do throws(ValueSchema.Violation) { try schema.check(Array(text.utf8)) } catch {
                return error.description
            }
            return nil
        }

        /// Shows which records of a namespace a schema would refuse, of all sites.
        private func attempt(_ schema: ValueSchema, _ client: NodeClient) async throws {
            var (count, refused) = (0, 0)
            for scope in try await client.digest().digests.compactMap({ Scope($0.scope) })
            where scope.namespace == name {
                let site: String? = if case .site(let site) = scope.audience { site } else { nil }
                var after: String?
                repeat {
                    let page = try await client.list(name, after: after, site: site)
                    for record in page.records where !record.deleted {
                        count += 1
                        guard let why = objection(schema, record) else { continue }
                        refused += 1
                        Console.line("\(scope) \(record.key): \(why)")
                    }
                    after = page.next
                } while after != nil
            }
            Console.complain("\(refused) of \(count) records would be refused")
            if refused > 0 { throw ExitCode(2) }
        }
    }
}
