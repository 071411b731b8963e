// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The JSON Schema (draft 2020-12) that the values of a namespace must match.
///
/// It is stored in `_schemas@all` under the namespace's name. A server validates the writes of its
/// own clients, and never records from peers, which were accepted under the schema known there.
package struct ValueSchema: Sendable {
    package static let contentType = "application/schema+json"

    package struct Violation: Error, Equatable, CustomStringConvertible {
        package let description: String
        /// Whether validation reached a limit, in which case the value may well be valid.
        package var isLimit = false
    }

    private let graph: SchemaGraph

    /// Whether a media type is JSON or has the suffix `+json` (RFC 6839, §3.1).
    package static func isJSON(_ type: String) -> Bool {
        if type == "application/json" { return true }
        let name = type.prefix { $0 != ";" && $0 != " " }.lowercased()
        return name == "application/json" || name.hasSuffix("+json")
    }

    /// Compiles a schema that an operator submits.
    package init(decoding bytes: [UInt8]) throws(QueryError) {
        graph = try SchemaCompiler.compile(Self.document(bytes), ignoresIdentifiers: false)
    }

    /// Compiles a stored schema. Version 0.1.0 stored any `$schema` and `$id` without reading them,
    /// and such schemas must stay in force.
    package init(stored bytes: [UInt8]) throws(QueryError) {
        let document = try Self.document(bytes)
        do { graph = try SchemaCompiler.compile(document, ignoresIdentifiers: false) } catch {
            graph = try SchemaCompiler.compile(document, ignoresIdentifiers: true)
        }
    }

    /// Whether two documents differ at most in layout, order of members and spelling of numbers.
    package static func areEqual(_ first: [UInt8], _ second: [UInt8]) throws(QueryError) -> Bool {
        try document(first) == document(second)
    }

    private static func document(_ bytes: [UInt8]) throws(QueryError) -> SchemaValue {
        do { return try SchemaValue(parsing: bytes) } catch {
            throw QueryError("byte \(error.offset): \(error.reason)")
        }
    }

    /// Whether the schema gives a top-level member a numeric type, or lists numbers as its values.
    package func declaresNumber(_ member: String) -> Bool {
        let name: [UInt8] = Array(member.utf8)
        var budget = SchemaBudget()
        var ids: [SchemaNode.ID] = []
        for objects in graph.keywords(from: [0]).map(\.objects) {
            var own: [SchemaNode.ID] = objects.properties[name].map { [$0] } ?? []
            for (pattern, id) in objects.patterns
            where (try? pattern.isFound(in: name, budget: &budget)) == true { own.append(id) }
            if own.isEmpty, let id = objects.additional { own = [id] }
            ids += own
        }
        return graph.keywords(from: ids).map(\.general).contains { general in
            general.kinds.contains(.number) || general.kinds.contains(.integer)
                || general.choices.contains { $0.ordered.contains { $0.kind == .number } }
        }
    }

    package func check(_ bytes: [UInt8]) throws(Violation) {
        var budget = SchemaBudget()
        try check(bytes, budget: &budget)
    }

    /// Validates one of several values that share a budget.
    package func check(_ bytes: [UInt8], budget: inout SchemaBudget) throws(Violation) {
        let value: SchemaValue
        do { value = try SchemaValue(parsing: bytes) } catch {
            throw Violation(description: "byte \(error.offset): \(error.reason)")
        }
        let mismatch: SchemaMismatch?
        do throws(SchemaBudget.Exhausted) {
            try budget.spend(bytes: bytes.count)
            try budget.spend(value.valueCount)
            var evaluator = SchemaEvaluator(graph, budget: budget)
            defer { budget = evaluator.budget }
            mismatch = try evaluator.mismatch(of: value)
        } catch {
            let reason =
                switch error {
                case .steps:
                    "needs more than \(SchemaBudget.stepsMax) steps; send less in one request, or simplify the schema"
                case .depth:
                    "nests more than \(SchemaBudget.depthMax) subschemas; simplify the schema"
                }
            throw Violation(description: "validation \(reason)", isLimit: true)
        }
        if let mismatch { throw Violation(description: mismatch.description) }
    }
}
