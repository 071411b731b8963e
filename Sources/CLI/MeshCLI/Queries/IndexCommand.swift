// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient
import MeshQuery

struct IndexCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "index",
        abstract: "Manage the indexes that queries and SQL use.",
        subcommands: [Create.self, Suggest.self, ListAll.self, Remove.self])

    private static func risks(losing index: IndexDefinition?, of namespace: String) -> [String] {
        guard let lost = index?.fieldList else { return [] }
        return [
            "this removes \(lost) from the index of '\(namespace)'; queries that use them will fail"
        ]
    }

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

                List every field that should stay. Removing one needs consent.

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
            let old: IndexDefinition? = try await client.indexDefinitions()[namespace]
            let lost: IndexDefinition? = old?.subtracting(IndexDefinition(index))
            try consent.require(IndexCommand.risks(losing: lost, of: namespace), naming: namespace)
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
            let rows = view.indexes.map { index in
                [
                    index.namespace, index.fields.joined(separator: " "),
                    index.text.isEmpty
                        ? "-" : "\(index.text.joined(separator: " ")) (\(index.parts))",
                    index.locale ?? "-",
                ]
            }
            try output.list(view.indexes, json: view, name: \.namespace) {
                output.table(["NAMESPACE", "FIELDS", "TEXT", "LOCALE"], rows)
            }
        }
    }

    struct Remove: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "remove", abstract: "Remove the index of a namespace.")

        @Argument(help: "The namespace.") var namespace: String
        @OptionGroup var connection: Connection

        func run() async throws {
            let client: NodeClient = try connection.client()
            let index: IndexDefinition? = try await client.indexDefinitions()[namespace]
            try Consent.require(IndexCommand.risks(losing: index, of: namespace))
            try await client.removeIndex(of: namespace)
        }
    }
}
