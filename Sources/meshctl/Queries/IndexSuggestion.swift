// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshClient
import MeshQuery

extension IndexCommand {
    /// Which index answers a question.
    struct Suggest: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Suggest an index for a query.",
            discussion: """
                Takes the same filters as 'meshctl query' and prints the command that adds the \
                missing fields to the namespace's index. Prints nothing if the index already \
                covers the query.

                Example:
                  meshctl index suggest menu cents=lt.500 --order name
                """)

        @OptionGroup var connection: Connection
        @Argument(help: "The namespace.") var namespace: String
        @Argument(help: "Filters, such as price=lt.4000.") var filters: [String] = []
        @Option(help: "Fields to sort by, such as price.desc,name.") var order: String?
        @Option(help: "Fields to count distinct values of, comma-separated.")
        var facets: String?
        @Option(help: "A field to index for full-text search. Repeatable.") var text: [String] = []

        func run() async throws {
            let all = try await connection.client().indexes().indexes
            let known = all.first { $0.namespace == namespace }
            var fields = known?.fields ?? []
            var paths = Set(fields.compactMap { IndexDefinition.Field($0)?.path })
            for (path, isNumber) in try wanted()
            where !path.isBuiltIn && paths.insert(path).inserted {
                fields.append(isNumber ? "\(path):number" : "\(path)")
            }
            let texts = (known?.text ?? []) + text.filter { known?.text.contains($0) != true }
            if fields == known?.fields, texts == known?.text { return }
            let words = [namespace] + fields + texts.map { "--text \($0)" }
            let parts = known?.parts == "trigrams" ? " --trigrams" : ""
            Console.line("meshctl index create \(words.joined(separator: " "))\(parts)")
        }

        /// The fields of the question, and whether they are compared with a number.
        private func wanted() throws -> [(FieldPath, Bool)] {
            do {
                var all: [(FieldPath, Bool)] = []
                for filter in filters {
                    let sides = filter.split(
                        separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
                    guard sides.count == 2 else {
                        throw ValidationError(
                            "invalid filter '\(filter)'; expected FIELD=OPERATOR.VALUE, such as price=lt.4000"
                        )
                    }
                    let condition = try FilterReader.condition(
                        String(sides[0]), String(sides[1])
                    ) { _ in nil }
                    let isNumber = condition.isOfNumbers
                    all += condition.paths.sorted { "\($0)" < "\($1)" }.map { ($0, isNumber) }
                }
                all += try order.map { try FilterReader.orders($0).map { ($0.path, false) } } ?? []
                all += try facets.map { try FilterReader.paths($0).map { ($0, false) } } ?? []
                return all
            } catch let refusal as QueryRefusal { throw Failure(refusal.description) }
        }
    }
}

extension Condition {
    /// Whether a field is compared with a number: then text that is one counts too.
    fileprivate var isOfNumbers: Bool {
        switch self {
        case .not(let part): part.isOfNumbers
        case .field(_, .compares(_, .number)): true
        default: false
        }
    }
}
