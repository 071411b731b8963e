// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshClient
import MeshQuery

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
        let writers: [String?] = records.map { $0["writer"]?.string }
        output.table(
            ["KEY", "SITE"] + columns.map { $0.uppercased() }, rows, writers: writers, at: 2)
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
