// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshIndex
package import MeshQuery
internal import MeshReplication

/// The definitions of the indexes. Every method may read the database.
package struct Indexes: Sendable {
    let node: MeshNode

    private var definitions: Definitions {
        Definitions(of: "index", in: NamespacePolicy.indexNamespace, node.store)
    }

    package func definition(of namespace: String) throws -> IndexDefinition? {
        try node.queryEngine.index.definition(of: namespace)
    }

    /// The indexes of the namespaces that a client may read.
    package func all(as access: Access) throws -> [IndexView] {
        try definitions.all().compactMap { name, document in
            guard access.mayRead(name), let index = try? IndexDefinition(decoding: document) else {
                return nil
            }
            return IndexView(
                namespace: name, fields: index.fields.map(\.description),
                text: index.texts.map(\.description), parts: index.parts.rawValue)
        }
    }

    /// Creates or replaces the index of a namespace.
    package func define(_ document: [UInt8], for namespace: String) async throws {
        _ = try ScopeResolver(node: node).applicationPolicy(of: namespace)
        let index: IndexDefinition
        do throws(IndexDefinition.Refusal) { index = try IndexDefinition(decoding: document) } catch
        {
            throw MeshError(.badIndex, error.description)
        }
        try await definitions.define(
            namespace, as: index.encoded, contentType: IndexDefinition.contentType)
    }

    package func remove(of namespace: String) async throws {
        try await definitions.remove(namespace)
    }
}
