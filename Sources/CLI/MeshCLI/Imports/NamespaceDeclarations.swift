// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshQuery

/// What a namespace's schema and index say about the rows of an import.
struct NamespaceDeclarations: Sendable {
    /// Nil if there is none, or if only the server can apply it.
    private(set) var schema: ValueSchema?
    private var indexedFields: [String] = []
    private var isUnknown: Bool = false

    /// - Parameter includesIndex: whether to read the index's definition too.
    mutating func read(_ namespace: String, at client: NodeClient, includesIndex: Bool) async throws
    {
        do {
            if includesIndex {
                let indexes: [IndexView] = try await client.indexes().indexes
                indexedFields = indexes.first { $0.namespace == namespace }?.fields ?? []
            }
            schema = try ValueSchema(stored: try await client.schema(of: namespace))
        } catch let problem as Problem {
            // Credentials that may write only a part of the namespace cannot read its schema.
            isUnknown = problem.status != 404
        } catch is QueryError {
            // The schema has keywords of a newer version.
            isUnknown = true
        }
    }

    /// Unknown declarations count too, so that the server does not refuse what it used to accept.
    func expectsNumber(in field: String) -> Bool {
        isUnknown || schema?.declaresNumber(field) == true
            || indexedFields.contains { $0 == "\(field):number" || $0 == "\"\(field)\":number" }
    }
}
