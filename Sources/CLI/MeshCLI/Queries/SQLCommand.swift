// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshClient
import MeshQuery

struct SQLCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "sql", abstract: "Run a SQL SELECT over indexed namespaces.",
        discussion: """
            Each indexed namespace is a view with the columns key, site and value, plus its \
            indexed fields. An indexed array has its own view, such as products_variants. At a \
            sharded centre, a statement that reads a per-site namespace needs --partition.

            Example:
              meshctl sql 'SELECT name, cents FROM menu WHERE cents < ?' 500
            """)

    @OptionGroup var output: Output
    @Argument(help: "One SELECT statement, with ? for each parameter.") var statement: String
    @Argument(
        help:
            "The parameter values. Numbers, true and false are bound as such; codes such as 007 and words in double quotes as text."
    )
    var parameters: [String] = []
    @Option(
        name: [.customLong("time-limit"), .long],
        duration: .seconds,
        help: "The time limit for the statement (1s to 30s). Default: 5s, or 30s with --csv."
    ) var seconds: Int?
    @OptionGroup var format: CSVOptions
    @OptionGroup var part: PartitionOption
    @OptionGroup var connection: Connection

    func run() async throws {
        let client = try part.client(connection)
        let values = parameters.map { Scalar(word: $0).json }.joined(separator: ",")
        let (sql, seconds) = (Scalar.text(statement).json, seconds ?? (format.csv ? 30 : 5))
        let body = Array("{\"sql\":\(sql),\"params\":[\(values)],\"seconds\":\(seconds)}".utf8)
        try await output.show {
            if format.csv { return try await format.print(.request(body), from: client) }
            return try Self.show(
                try await QueryOutput.whenIndexed { try await client.sql(body) }, output)
        }
    }

    static func show(_ response: [UInt8], _ output: Output) throws -> ExitCode {
        defer { QueryOutput.report(notesIn: response) }
        guard output.isTable else {
            Console.write(response)
            return .success
        }
        let object = try JSONDecoder().decode(JSONValue.self, from: Data(response))
        guard let columns = object["columns"]?.array, let rows = object["rows"]?.array
        else { throw Failure("unexpected response; check that the address is a Holdfast server") }
        output.table(
            try columns.map { try $0.line().uppercased() },
            try rows.map { try ($0.array ?? []).map { $0 == .null ? "-" : try $0.line() } })
        return rows.isEmpty ? ExitCode(4) : .success
    }
}
