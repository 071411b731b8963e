// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Foundation
import MeshClient

/// By which fields records are found.
struct IndexCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "index",
        abstract: "Says by which fields the records of a namespace are found.",
        subcommands: [Create.self, Suggest.self, ListAll.self, Remove.self])

    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Defines the index of a namespace, in the place of the one before.",
            discussion: """
                A field is a path into the value: price, size.width, or variants[].colour for a field of each element of a \
                list. ':number' behind it takes text for numbers, as an import of a table leaves it; ':text' the other way \
                round. Say it at the centre; each server builds the index once somebody asks there.
                """)

        @OptionGroup var connection: Connection
        @Argument(help: "The namespace.") var namespace: String
        @Argument(help: "Fields, as price:number variants[].colour.") var fields: [String] = []
        @Option(help: "A field whose text is searched; may be given again.") var text: [String] = []
        @Flag(help: "Find any three letters in a row, not the beginnings of words.")
        var trigrams = false

        func run() async throws {
            let parts = trigrams ? "trigrams" : "words"
            _ = try await connection.client().defineIndex(
                IndexView(namespace: namespace, fields: fields, text: text, parts: parts))
        }
    }

    struct ListAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "Shows the definitions of all indexes.")

        @OptionGroup var connection: Connection
        @OptionGroup var output: Output

        func run() async throws {
            let view = try await connection.client().indexes()
            guard output.isTable else { return try Console.json(view) }
            let rows = view.indexes.map { one in
                [
                    one.namespace, one.fields.joined(separator: " "),
                    one.text.isEmpty ? "-" : "\(one.text.joined(separator: " ")) (\(one.parts))",
                ]
            }
            Console.table(["NAMESPACE", "FIELDS", "TEXT"], rows, noHeaders: output.noHeaders)
        }
    }

    struct Remove: AsyncParsableCommand {
        static let configuration = CommandConfiguration(abstract: "Takes an index away.")

        @OptionGroup var connection: Connection
        @Argument(help: "The namespace.") var namespace: String

        func run() async throws { try await connection.client().removeIndex(of: namespace) }
    }
}

/// Records by what is in them.
struct QueryCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "query", abstract: "Finds records by what is in them.",
        discussion: """
            Filters are those of the API: meshctl query products 'price=lt.4000' 'kind=in.(jeans,shirt)' --order price.desc
            Operators: eq neq lt lte gt gte in is like ilike match, and not. before each. --selector takes a question as JSON \
            instead, with all that the article Queries has. The fields need an index: meshctl index create.
            """)

    @OptionGroup var connection: Connection
    @OptionGroup var output: Output
    @Argument(help: "The namespace.") var namespace: String
    @Argument(help: "Filters, as price=lt.4000.") var filters: [String] = []
    @Option(help: "Words that the text holds, as they were typed.") var text: String?
    @Option(help: "Fields by which to sort: price.desc,name.") var order: String?
    @Option(help: "The fields that are wanted, with commas between.") var select: String?
    @Option(help: "Fields of which each value is counted, with commas between.") var facets: String?
    @Option(help: "How many records at most.") var limit = 20
    @Option(help: "Another site than the server's own; * for all that are here.") var site: String?
    @Option(help: "The whole question as JSON, or - for standard input.") var selector: String?

    func validate() throws {
        for filter in filters where !filter.contains("=") {
            throw ValidationError("'\(filter)' is not like price=lt.4000")
        }
        let others: [Any?] = [text, order, select, facets, site, filters.first]
        guard selector == nil || others.allSatisfy({ $0 == nil }) else {
            throw ValidationError("--selector is the whole question")
        }
    }

    func run() async throws {
        let client = try connection.client()
        try await output.show {
            let answer: [UInt8]
            if let selector {
                let body =
                    selector == "-"
                    ? Array(FileHandle.standardInput.readDataToEndOfFile()) : Array(selector.utf8)
                answer = try await client.query(namespace, body)
            } else {
                answer = try await client.find(namespace, parameters)
            }
            return try show(answer)
        }
    }

    private var parameters: [(String, String)] {
        let named = [
            ("text", text), ("order", order), ("select", select), ("facets", facets),
            ("site", site), ("limit", "\(limit)"), ("total", "true"),
        ].compactMap { name, value in value.map { (name, $0) } }
        return named
            + filters.map { filter in
                let parts = filter.split(
                    separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
                return (String(parts[0]), String(parts[1]))
            }
    }

    private func show(_ answer: [UInt8]) throws -> ExitCode {
        guard let object = try JSONSerialization.jsonObject(with: Data(answer)) as? [String: Any],
            let records = object["records"] as? [[String: Any]]
        else { throw Failure("the server's answer is not one of this API") }
        switch output.output {
        case .json: Console.write(answer)
        case .ndjson: for record in records { Console.line(Self.text(record)) }
        case .name: for record in records { Console.line(record["key"] as? String ?? "") }
        case .table, .wide: table(records, object)
        }
        return records.isEmpty ? ExitCode(4) : .success
    }

    private func table(_ records: [[String: Any]], _ object: [String: Any]) {
        let values = records.map { record in
            record["value"] as? [String: Any]
                ?? ["value": record["value"] ?? record["text"] ?? record["base64"] ?? ""]
        }
        let most = output.output == .wide ? 20 : 6
        let wanted = select?.split(separator: ",").map(String.init)
        // A list or an object is no cell.
        let simple = Set(
            values.flatMap { $0.filter { !($0.value is [Any] || $0.value is [String: Any]) }.keys })
        let columns = wanted ?? Array(simple.sorted().prefix(most))
        let rows = zip(records, values).map { record, value in
            [record["key"] as? String ?? "", record["site"] as? String ?? "-"]
                + columns.map { value[$0].map(Self.text) ?? "-" }
        }
        Console.table(
            ["KEY", "SITE"] + columns.map { $0.uppercased() }, rows, noHeaders: output.noHeaders)
        if let total = object["total"] as? Int, total > records.count {
            Console.line("\(records.count) of \(total)")
        }
        for facet in object["facets"] as? [[String: Any]] ?? [] {
            let counts = (facet["counts"] as? [[String: Any]] ?? []).map {
                "\(Self.text($0["value"] ?? "")) \($0["count"] ?? 0)"
            }
            Console.line("\(facet["field"] ?? ""): \(counts.joined(separator: ", "))")
        }
    }

    static func text(_ value: Any) -> String {
        if let text = value as? String { return text.replacing("\n", with: " ") }
        let data = try? JSONSerialization.data(
            withJSONObject: value,
            options: [.fragmentsAllowed, .sortedKeys, .withoutEscapingSlashes])
        return String(decoding: data ?? Data(), as: UTF8.self)
    }
}

/// What people want to know, in SQL.
struct SQLCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "sql", abstract: "Answers a SELECT over the fields of all indexes.",
        discussion: """
            Each namespace with an index is a view with key, site, value and the fields of its index as columns; a list is a \
            view of its own: products, products_variants. For example:

                meshctl sql 'SELECT site, count(*) FROM orders GROUP BY site'

            The server ends a statement that takes longer than --seconds.
            """)

    @OptionGroup var connection: Connection
    @OptionGroup var output: Output
    @Argument(help: "One SELECT, with ? for each parameter.") var statement: String
    @Argument(help: "The parameters; digits are numbers.") var parameters: [String] = []
    @Option(help: "For how long it may run, 1 to 30.") var seconds = 5
    @Flag(help: "Print CSV.") var csv = false

    func run() async throws {
        let client = try connection.client()
        let values = parameters.map { text -> Any in
            Double(text).map { $0 as Any } ?? text
        }
        let question: [String: Any] = ["sql": statement, "params": values, "seconds": seconds]
        let body = Array(try JSONSerialization.data(withJSONObject: question))
        try await output.show {
            let answer = try await client.sql(body, asCSV: csv)
            return try Self.show(answer, output, asCSV: csv)
        }
    }

    /// Shows the rows of a statement.
    static func show(_ answer: [UInt8], _ output: Output, asCSV: Bool) throws -> ExitCode {
        if asCSV || !output.isTable {
            Console.write(answer)
            return .success
        }
        guard let object = try JSONSerialization.jsonObject(with: Data(answer)) as? [String: Any],
            let columns = object["columns"] as? [String], let rows = object["rows"] as? [[Any]]
        else { throw Failure("the server's answer is not one of this API") }
        Console.table(
            columns.map { $0.uppercased() },
            rows.map { $0.map { $0 is NSNull ? "-" : QueryCommand.text($0) } },
            noHeaders: output.noHeaders)
        if object["cut"] as? Bool == true { Console.complain("there are more rows") }
        return rows.isEmpty ? ExitCode(4) : .success
    }
}
