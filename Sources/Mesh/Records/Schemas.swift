// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshQuery
internal import MeshReplication
internal import MeshRules
internal import Synchronization

/// The JSON Schemas of namespaces. Every method may read the database.
package struct Schemas: Sendable {
    let node: MeshNode

    private var definitions: Definitions {
        Definitions(of: "schema", in: NamespacePolicy.schemaNamespace, node.store)
    }

    package func document(of namespace: String, as access: Access) throws -> [UInt8] {
        try access.requireReading(namespace)
        return try definitions.document(namespace)
    }

    package func define(_ document: [UInt8], for namespace: String) async throws {
        guard try ScopeResolver(node: node).applicationPolicy(of: namespace).merge != .counter
        else {
            throw MeshError(.badSchema, "\(namespace) holds counters, which cannot have a schema")
        }
        do throws(QueryRefusal) { _ = try ValueSchema(decoding: document) } catch {
            throw MeshError(.badSchema, error.description)
        }
        try await definitions.define(namespace, as: document, contentType: ValueSchema.contentType)
    }

    package func remove(of namespace: String) async throws {
        try await definitions.remove(namespace)
    }

    /// Describes how a write violates the namespace's schema; nil if it does not.
    func violation(by writes: [Write], in namespace: String) throws -> String? {
        // Deletions and increments need no schema, which saves the lookup.
        let hasValue = writes.contains {
            if case .increment = $0.effect { false } else { $0.effect != .delete }
        }
        guard hasValue, let state = try definitions.state(of: namespace),
            let schema = node.schemaCache.schema(of: namespace, in: state)
        else { return nil }
        for write in writes {
            if let found = violation(of: schema, by: write, in: namespace) { return found }
        }
        return nil
    }

    private func violation(of schema: ValueSchema, by write: Write, in namespace: String) -> String?
    {
        let isPatch: Bool
        switch write.effect {
        case .put: isPatch = false
        case .patch: isPatch = true
        case .delete, .increment: return nil
        }
        guard isPatch || ValueSchema.isJSON(write.contentType) else {
            return
                "'\(write.key)': \(namespace) has a schema and takes JSON, not '\(write.contentType)'"
        }
        do throws(ValueSchema.Violation) {
            try schema.check(write.body, isPatch: isPatch)
            return nil
        } catch { return "'\(write.key)': \(error)" }
    }
}

/// Parsed schemas, one for each namespace that has one.
final class SchemaCache: Sendable {
    private let parsed = Mutex<[String: (version: String, schema: ValueSchema?)]>([:])

    func schema(of namespace: String, in state: KeyState) -> ValueSchema? {
        parsed.withLock { parsed in
            if let known = parsed[namespace], known.version == state.etag { return known.schema }
            // A newer release may use keywords that this one cannot parse. Writes must go on.
            let schema = state.value.flatMap { try? ValueSchema(decoding: $0.record.body) }
            parsed[namespace] = (state.etag, schema)
            return schema
        }
    }
}
