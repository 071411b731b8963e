// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshAPI
import MeshClient
import MeshQuery

struct IndexCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "index",
        abstract: "Manage the indexes that queries and SQL use.",
        subcommands: [Create.self, Suggest.self, ListAll.self, Remove.self])

    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "create", abstract: "Create or replace the index of a namespace.",
            discussion: """
                A field is a path into the JSON value: price, size.width, or variants[].colour for \
                a field of every array element. Append ':number', ':boolean' or ':text' to convert \
                the values, which a CSV import stores as text. A value that does not fit counts as \
                null and is reported. Put a name that contains a dot, comma or colon in double \
                quotes. Run this against a central server. Each server builds the index when it \
                is first queried.

                List every field that should stay. The command names those that it would remove, \
                and asks for confirmation on a terminal. In a script it only warns.

                Example:
                  meshctl index create menu cents:number name --text name
                """)

        @Argument(help: "The namespace.") var namespace: String
        @Argument(help: "The fields to index, such as price:number variants[].colour.")
        var fields: [String] = []
        @Option(help: "A field to index for full-text search. Repeatable.") var text: [String] = []
        @Flag(help: "Match any substring, instead of word prefixes.")
        var trigrams = false
        @Option(help: "Sort text by the rules of this language, such as sv or de-u-co-phonebk.")
        var locale: String?
        @Option(repeating: "the namespace's name") var consent: Consent
        @OptionGroup var connection: Connection

        func run() async throws {
            let client = try connection.client()
            let parts = trigrams ? "trigrams" : "words"
            var index = IndexView(namespace: namespace, fields: fields, text: text, parts: parts)
            index.locale = locale
            if let old = try await client.indexDefinitions()[namespace],
                let lost = old.subtracting(IndexDefinition(index)).fieldList
            {
                Console.report(
                    "! this removes \(lost) from the index of '\(namespace)'; queries that use them will fail"
                )
                if consent.isGiven || Console.isInteractive {
                    try consent.require(namespace, to: "replace its index")
                }
            }
            _ = try await client.defineIndex(index)
            // Ignore a failure: a large index is not built yet, and queries repeat its warnings.
            QueryOutput.report(try? await client.quiet.index(of: namespace).warnings)
        }
    }

    struct ListAll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "List index definitions.")

        @OptionGroup var output: Output
        @OptionGroup var connection: Connection

        func run() async throws { try await output.repeating(show) }

        private func show() async throws {
            let view = try await connection.client().indexes()
            guard output.isTable else { return try Console.json(view) }
            let rows = view.indexes.map { index in
                [
                    index.namespace, index.fields.joined(separator: " "),
                    index.text.isEmpty
                        ? "-" : "\(index.text.joined(separator: " ")) (\(index.parts))",
                    index.locale ?? "-",
                ]
            }
            output.table(["NAMESPACE", "FIELDS", "TEXT", "LOCALE"], rows)
        }
    }

    struct Remove: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "remove", abstract: "Remove the index of a namespace.")

        @Argument(help: "The namespace.") var namespace: String
        @OptionGroup var connection: Connection

        func run() async throws {
            let client: NodeClient = try connection.client()
            let lost: String? = try await client.indexDefinitions()[namespace]?.fieldList
            try await client.removeIndex(of: namespace)
            if let lost { Console.report("removed the index of '\(namespace)', with \(lost)") }
        }
    }
}

struct QueryCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "query", abstract: "Find records by their indexed fields.",
        discussion: """
            Filters have the form FIELD=OPERATOR.VALUE, as in the HTTP API. The operators are eq, \
            neq, lt, lte, gt, gte, in, is, like, ilike and match; prefix one with 'not.' to negate \
            it. The fields must be indexed (see 'meshctl index create'). Exits with 4 if nothing \
            matches.

            Examples:
              meshctl query menu cents=lt.500 --order cents.desc
              meshctl query menu 'name=in.(soup,salad)'
              meshctl query menu --text soup
            """)

    @OptionGroup var output: Output
    @OptionGroup var part: PartitionOption
    @Argument(help: "The namespace.") var namespace: String
    @Argument(help: "Filters, such as price=lt.4000.") var filters: [String] = []
    @Option(help: "Words to find with full-text search.") var text: String?
    @Option(help: "Fields to sort by, such as price.desc,name.") var order: String?
    @Option(help: "Fields to return, comma-separated.") var select: String?
    @Option(help: "Fields to count distinct values of, comma-separated.") var facets: String?
    @Option(help: "The maximum number of records.") var limit = 20
    @Option(sitesOr: "the server's own site") var site: SiteSelection
    @Option(help: "The complete query as JSON, or - for standard input.") var selector: String?
    @OptionGroup var connection: Connection

    static func validate(_ filters: [String]) throws {
        for filter in filters where !filter.contains("=") {
            throw ValidationError(
                "invalid filter '\(filter)'; expected FIELD=OPERATOR.VALUE, such as price=lt.4000")
        }
    }

    static func sides(of filter: String) -> (name: String, value: String) {
        let name = filter.prefix { $0 != "=" }
        return (String(name), String(filter[name.endIndex...].dropFirst()))
    }

    func validate() throws {
        try Self.validate(filters)
        let others: [Any?] = [text, order, select, facets, site.text, filters.first]
        guard selector == nil || others.allSatisfy({ $0 == nil }) else {
            throw ValidationError(
                "--selector cannot be combined with filters, --text, --order, --select, --facets or --site"
            )
        }
    }

    func run() async throws {
        let client = try part.client(connection)
        let body = try selector.map(Input.bytes)
        try await output.show {
            let response = try await QueryOutput.whenIndexed {
                if let body { return try await client.query(namespace, body) }
                return try await client.find(namespace, parameters)
            }
            defer { QueryOutput.report(notesIn: response) }
            return try show(response)
        }
    }

    private var parameters: [(String, String)] {
        let named = [
            ("text", text), ("order", order), ("select", select), ("facets", facets),
            ("site", site.text), ("limit", "\(limit)"), ("total", "true"),
        ].compactMap { name, value in value.map { (name, $0) } }
        return named
            + filters.map(Self.sides).map { name, value in
                // Quotes distinguish a field from the option with the same name.
                let isOption = (QueryParameters.listNames + QueryParameters.queryNames).contains(
                    name)
                let isField = isOption && QueryParameters.resemblesFilter((name, value))
                return (isField ? "\"\(name)\"" : name, value)
            }
    }

    private func show(_ response: [UInt8]) throws -> ExitCode {
        let object = try JSONDecoder().decode(JSONValue.self, from: Data(response))
        guard let records = object["records"]?.array
        else { throw Failure("unexpected response; check that the address is a Holdfast server") }
        switch output.output {
        case .json: Console.write(response)
        case .ndjson: for record in records { Console.line(try record.line()) }
        case .name: for record in records { Console.line(record["key"]?.string ?? "") }
        case .table, .wide: try table(records, object)
        }
        return records.isEmpty ? ExitCode(4) : .success
    }

    private func table(_ records: [JSONValue], _ object: JSONValue) throws {
        let values: [[String: JSONValue]] = records.map { record in
            let value: JSONValue? = record["value"] ?? record["text"] ?? record["base64"]
            return value?.object ?? ["value": value ?? .string("")]
        }
        let columnsMax = output.output == .wide ? 20 : 6
        let wanted = select.flatMap { try? FilterReader.paths($0) }?.map(\.title)
        // By default, only scalar fields become columns.
        let scalarFields = Set(
            values.flatMap { $0.filter { $0.value.array == nil && $0.value.object == nil }.keys })
        let columns = wanted ?? Array(scalarFields.sorted().prefix(columnsMax))
        let rows: [[String]] = try zip(records, values).map { record, value in
            let cells: [String] = try columns.map { try value[$0]?.line() ?? "-" }
            return [record["key"]?.string ?? "", record["site"]?.string ?? "-"] + cells
        }
        output.table(["KEY", "SITE"] + columns.map { $0.uppercased() }, rows)
        if case .integer(let total) = object["total"], total > records.count {
            Console.line("\(records.count) of \(total)")
        }
        for facet in object["facets"]?.array ?? [] {
            let counts: [String] = try (facet["counts"]?.array ?? []).map {
                try "\($0["value"]?.line() ?? "") \($0["count"]?.line() ?? "0")"
            }
            Console.line("\(facet["field"]?.string ?? ""): \(counts.joined(separator: ", "))")
        }
    }
}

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
