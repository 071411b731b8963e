// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshIndex
package import MeshQuery
internal import MeshReplication
internal import MeshStore

/// The definitions of the indexes. Every method may read the database.
package struct Indexes: Sendable {
    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    let queryEngine: QueryEngine

    private var definitions: Definitions {
        Definitions(of: "index", in: NamespacePolicy.indexNamespace, writer)
    }

    package func definition(of namespace: String) throws -> IndexDefinition? {
        try queryEngine.index.definition(of: namespace)
    }

    package func all(as access: Access) throws -> [IndexView] {
        try definitions.all().compactMap { name, _ in
            guard access.mayRead(name) else { return nil }
            return try definition(of: name).map { Self.view(of: $0, name) }
        }
    }

    /// One index, with warnings about the stored values. Builds the index if necessary.
    package func inspect(_ namespace: String, as access: Access) async throws -> IndexView {
        try access.requireReading(namespace)
        _ = try ScopeResolver(store: store).scope(of: namespace, site: nil)
        guard let index = try definition(of: namespace) else {
            throw MeshError(.notFound, "no index is defined for '\(namespace)'")
        }
        let statistics: FieldStatistics
        do { statistics = try await queryEngine.index.statistics(of: namespace) } catch {
            throw QueryErrors(store: store, index: queryEngine.index).explain(error)
        }
        var view = Self.view(of: index, namespace)
        // Omit warnings about arrays and objects, which are a problem only for some queries.
        view.warnings = statistics.warnings(for: index.fields.map { FieldUse($0.path, .any) })
            .filter { $0.code != .notScalar }
            .map {
                QueryWarning(
                    code: $0.code.rawValue, field: $0.field, count: $0.count, message: $0.message)
            }
        return view
    }

    private static func view(of index: IndexDefinition, _ namespace: String) -> IndexView {
        var view = IndexView(
            namespace: namespace, fields: index.fields.map(\.description),
            text: index.texts.map(\.description), parts: index.tokenizer.rawValue)
        view.locale = index.locale
        return view
    }

    package func define(_ document: [UInt8], for namespace: String) async throws {
        _ = try ScopeResolver(store: store).applicationPolicy(of: namespace)
        let index: IndexDefinition
        do throws(IndexDefinition.ParseError) {
            index = try IndexDefinition(decoding: document)
        } catch {
            throw MeshError(.badIndex, error.description)
        }
        if let locale = index.locale, !Collation.isKnown(locale: locale) {
            throw MeshError(.badIndex, "unknown locale '\(locale)'; use a tag such as sv or de-AT")
        }
        try await save(index, for: namespace)
    }

    package func remove(of namespace: String) async throws {
        _ = try ScopeResolver(store: store).policy(of: namespace)
        _ = try definitions.document(namespace)
        try await save(nil, for: namespace)
    }

    private func save(_ index: IndexDefinition?, for namespace: String) async throws {
        try await definitions.replace(
            StoredDefinition.documents(of: index, for: namespace),
            contentType: IndexDefinition.contentType)
    }
}
