// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshQuery
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import Synchronization

/// The JSON Schemas of namespaces. Every method may read the database.
package struct Schemas: Sendable {
    let writer: StoreWriter
    private var store: StoreReader { writer.reader }

    private let cache = SchemaCache()

    private var definitions: Definitions {
        Definitions(of: "schema", in: NamespacePolicy.schemaNamespace, writer)
    }

    package func document(of namespace: String, as access: Access) throws -> [UInt8] {
        try access.requireReading(namespace)
        _ = try ScopeResolver(store: store).policy(of: namespace)
        return try definitions.document(namespace)
    }

    package func define(_ document: [UInt8], for namespace: String) async throws {
        guard try ScopeResolver(store: store).applicationPolicy(of: namespace).merge != .counter
        else {
            throw MeshError(.badSchema, "\(namespace) holds counters, which cannot have a schema")
        }
        do throws(QueryError) { _ = try ValueSchema(decoding: document) } catch {
            throw MeshError(.badSchema, error.description)
        }
        try await definitions.define(namespace, as: document, contentType: ValueSchema.contentType)
    }

    package func remove(of namespace: String) async throws {
        _ = try ScopeResolver(store: store).policy(of: namespace)
        try await definitions.remove(namespace)
    }

    /// Validates the values of puts at once. The result of a patch depends on the stored record, so
    /// this installs a validator that the store runs within its transaction.
    func validate(_ parts: inout [WriteRequest.Part]) throws {
        var budget = SchemaBudget()
        var patched: [(index: Int, schema: ValueSchema)] = []
        for index in parts.indices {
            guard let schema = try validatePuts(&parts[index], budget: &budget) else { continue }
            patched.append((index, schema))
        }
        for (index, schema) in patched {
            let (part, forPuts): (WriteRequest.Part, Int) = (parts[index], budget.spent)
            parts[index].validator = { (results: [PatchResult], steps: inout Int) in
                var rest = SchemaBudget(spent: forPuts + steps)
                defer { steps = rest.spent - forPuts }
                return Self.refusal(of: results, in: part, by: schema, budget: &rest)
            }
        }
    }

    /// - Returns: The schema, unless there is none or a put violates it.
    private func validatePuts(
        _ part: inout WriteRequest.Part, budget: inout SchemaBudget
    ) throws -> ValueSchema? {
        let namespace = part.scope.namespace
        // Deletions and increments need no schema, which saves the lookup.
        let hasValue = part.writes.contains {
            if case .increment = $0.effect { false } else { $0.effect != .delete }
        }
        guard hasValue, let state = try definitions.state(of: namespace),
            let schema = cache.schema(of: namespace, in: state)
        else { return nil }
        for (index, write) in part.writes.enumerated() {
            guard case .put(let type, let body) = write.effect else { continue }
            guard ValueSchema.isJSON(type) else {
                let reason =
                    "'\(write.key)': \(namespace) has a schema and takes JSON, not '\(type)'"
                part.validationError = part.positions.attribute(.objection(reason), toWrite: index)
                return nil
            }
            do { try schema.check(body, budget: &budget) } catch {
                let reason = "'\(write.key)': \(error)"
                part.validationError = part.positions.attribute(
                    error.isLimit ? .limit(reason) : .objection(reason), toWrite: index)
                return nil
            }
        }
        return schema
    }

    private static func refusal(
        of results: [PatchResult], in part: WriteRequest.Part, by schema: ValueSchema,
        budget: inout SchemaBudget
    ) -> WriteRefusal? {
        for result in results {
            do { try schema.check(result.json, budget: &budget) } catch {
                let reason = "'\(result.key)': after the patch, \(error)"
                let refusal: WriteRefusal = error.isLimit ? .limit(reason) : .objection(reason)
                let last: Int? = part.writes.lastIndex { $0.key == result.key }
                return last.map { part.positions.attribute(refusal, toWrite: $0) } ?? refusal
            }
        }
        return nil
    }
}

final class SchemaCache: Sendable {
    private let parsed = Mutex<[String: (version: String, schema: ValueSchema?)]>([:])

    func schema(of namespace: String, in state: KeyState) -> ValueSchema? {
        parsed.withLock { parsed in
            if let known = parsed[namespace], known.version == state.etag { return known.schema }
            // A schema with keywords of a newer version is ignored, so that writes continue.
            let schema = state.value.flatMap { try? ValueSchema(stored: $0.record.body) }
            parsed[namespace] = (state.etag, schema)
            return schema
        }
    }
}
