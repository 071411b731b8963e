// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshAPI
import MeshClient
import MeshQuery

extension IndexCommand {
    struct Suggest: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "suggest", abstract: "Suggest an index for a query.",
            discussion: """
                Takes the same filters as 'meshctl query' and prints the command that adds the \
                missing fields to the namespace's index. Prints nothing if the index already \
                covers the query.

                Example:
                  meshctl index suggest menu cents=lt.500 --order name
                """)

        @Argument(help: "The namespace.") var namespace: String
        @Argument(help: "Filters, such as price=lt.4000.") var filters: [String] = []
        @Option(help: "Fields to sort by, such as price.desc,name.") var order: String?
        @Option(help: "Fields to count distinct values of, comma-separated.")
        var facets: String?
        @Option(help: "A field to index for full-text search. Repeatable.") var text: [String] = []
        @OptionGroup var connection: Connection

        func run() async throws {
            let client = try connection.client()
            let known: IndexDefinition? = try await client.indexDefinitions()[namespace]
            var index = known ?? IndexDefinition(fields: [])
            do throws(QueryError) {
                if let missing = Query.Missing(
                    namespace, uses: try uses(), wantsText: false, in: known)
                {
                    // Without samples, the query alone decides the types.
                    let page = try? await client.quiet.list(
                        namespace, limit: IndexAdvice.sampleSize)
                    let samples = page?.records.compactMap { $0.text.map { Array($0.utf8) } }
                    index = IndexAdvice.definition(
                        adding: missing, to: known, samples: samples ?? [])
                }
                for path in try text.map(FieldPath.parse) where !index.texts.contains(path) {
                    index = index.appending(IndexDefinition(fields: [], texts: [path]))
                }
            } catch { throw Failure(error.description) }
            if index != known { Console.line(IndexAdvice.command(index, of: namespace)) }
        }

        func validate() throws { try QueryCommand.validate(filters) }

        private func uses() throws(QueryError) -> [FieldUse] {
            var uses: [FieldUse] = []
            for (name, value) in filters.map(QueryCommand.sides) {
                uses += try FilterReader.condition(name, value) { _ in nil }.uses
            }
            if let order { uses += try FilterReader.orders(order).map { FieldUse($0.path, .sort) } }
            if let facets { uses += try FilterReader.paths(facets).map { FieldUse($0, .facet) } }
            return uses
        }
    }
}
