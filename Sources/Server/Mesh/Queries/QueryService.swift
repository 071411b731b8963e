// SPDX-License-Identifier: Apache-2.0

public import MeshAPI
internal import MeshCore
internal import MeshIndex
package import MeshQuery
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Finds records by their content, through the indexes that operators define.
public struct QueryService: Sendable {
    let node: MeshNode

    package var indexes: Indexes { Indexes(node: node) }
    package var sql: SQLStatements { SQLStatements(node: node) }

    /// The sites that a query covers unless it names others.
    package var defaultSite: String { node.store.appSite }

    /// Runs a query and decodes the JSON value of each match.
    ///
    /// - Throws: `needsIndex` if a field has no index, `indexIncomplete` while one is being built,
    ///   and `badJSON` if a value cannot be decoded.
    public func run<Value: Decodable & Sendable>(
        _ query: RecordQuery, as type: Value.Type
    ) async throws(MeshError) -> QueryResult<Value> {
        let json = try await node.onReaders {
            try result(of: try parse(try query.json(), in: query.namespace), as: .local).json
        }
        do { return try QueryResult(json: json) } catch {
            throw MeshError(.badJSON, "a value cannot be decoded as \(type): \(error)")
        }
    }

    package func parse(_ json: [UInt8], in namespace: String) throws -> Query {
        do { return try QueryReader.query(json, of: namespace, at: defaultSite) } catch {
            throw explain(error)
        }
    }

    /// The result as JSON, and a tag that identifies it. Blocks.
    package func result(of query: Query, as access: Access) throws -> (json: [UInt8], tag: String) {
        try authorize(query, access)
        do {
            let json = QueryWriter.json(try node.queryEngine.index.answer(query), query)
            return (json, QueryWriter.tag(of: json))
        } catch { throw explain(error) }
    }

    /// Starts a live query. Blocks.
    package func follow(_ query: Query, as access: Access) throws -> LiveQuery {
        try authorize(query, access)
        let wakes = try node.changes.subscribe()
        do {
            try node.queryEngine.index.prepare(for: query)
            return LiveQuery(
                first: try node.queryEngine.liveResult(of: query), wakes: wakes, node: node,
                query: query, access: access)
        } catch { throw explain(error) }
    }

    private func authorize(_ query: Query, _ access: Access) throws {
        for namespace in query.namespaces {
            try access.requireReading(namespace)
            _ = try ScopeResolver(node: node).policy(of: namespace)
            try ScopeResolver(node: node).refuseWithdrawn(namespace)
        }
    }

    /// Classifies an error of the query parser or the index.
    func explain(_ error: any Error) -> MeshError {
        switch error {
        case let refusal as QueryRefusal: MeshError(.badSelector, refusal.description)
        case let refusal as InsightRefusal: MeshError(.badSelector, refusal.reason)
        case let missing as Query.Missing: MeshError(.needsIndex, advice(on: missing))
        case is InsightsBusy: MeshError(.busy, "too many SQL statements are waiting; try again")
        case let building as IndexIncomplete:
            MeshError(
                .indexIncomplete,
                "the index of \(building.namespace) is being built (\(building.count) records so far); try again"
            )
        default: MeshError(error)
        }
    }

    /// Suggests a command that adds the missing fields and keeps the existing ones.
    private func advice(on missing: Query.Missing) -> String {
        let name = missing.namespace
        let known = try? indexes.definition(of: name)
        let samples = (try? samples(of: name)) ?? []
        let index = IndexAdvice.definition(adding: missing, to: known, samples: samples)
        let lacking = missing.fields.map(\.description)
        let cause =
            lacking.isEmpty
            ? "\(name) has no full-text index"
            : "\(name) has no index of \(lacking.joined(separator: ", "))"
        return "\(cause) (on a central server: \(IndexAdvice.command(index, of: name)))"
    }

    private func samples(of namespace: String) throws -> [[UInt8]] {
        var samples: [[UInt8]] = []
        for scope in try node.store.scopes() where scope.namespace == namespace {
            let count = IndexAdvice.sampleSize - samples.count
            guard count > 0 else { break }
            samples += try node.store.list(scope, prefix: [], after: nil, limit: count)
                .compactMap { $0.value?.record.body }
        }
        return samples
    }
}
