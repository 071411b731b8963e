// SPDX-License-Identifier: Apache-2.0

public import MeshAPI
package import MeshBasics
internal import MeshIndex
package import MeshQuery
internal import MeshStore

/// Finds records by their content, through the indexes that operators define.
public struct QueryService: Sendable {
    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    let queryEngine: QueryEngine

    package var indexes: Indexes { Indexes(writer: writer, queryEngine: queryEngine) }
    package var sql: SQLStatements { SQLStatements(writer: writer, queryEngine: queryEngine) }
    package var metrics: [Metric] { queryEngine.live.metrics }

    /// The sites that a query covers unless it names others.
    package var defaultSite: String { store.defaultSite }

    /// Runs a query and decodes the JSON value of each match.
    ///
    /// - Throws: `needsIndex` if a field has no index, `indexIncomplete` while one is being built,
    ///   and `badJSON` if a value cannot be decoded.
    public func run<Value: Decodable & Sendable>(
        _ query: RecordQuery, as type: Value.Type
    ) async throws(MeshError) -> QueryResult<Value> {
        let json = try await store.readers.perform {
            try await result(of: try parse(try query.json(), in: query.namespace), as: .local).json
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
    package func result(of query: Query, as access: Access) async throws -> (
        json: [UInt8], tag: String
    ) {
        try authorize(query, access)
        do {
            let json = QueryWriter.json(try await queryEngine.index.execute(query), query)
            return (json, QueryWriter.tag(of: json))
        } catch { throw explain(error) }
    }

    /// Like `result`, for a query that permits a scan.
    package func scan(_ query: Query, as access: Access) async throws -> (
        json: [UInt8], tag: String
    ) {
        // A scan reads no record outside its prefix.
        try authorize(query, access, prefix: query.condition.keyPrefix)
        do {
            let answer: ResultPage = try await queryEngine.index.scan(
                query, mayUseIndex: access.mayRead(query.namespace))
            let json = QueryWriter.json(answer, query)
            return (json, QueryWriter.tag(of: json))
        } catch { throw explain(error) }
    }

    /// Starts a live query. Blocks.
    package func follow(_ query: Query, as access: Access) async throws -> LiveQuery {
        guard query.scan == nil else {
            throw MeshError(
                .badSelector, "a live query needs an index, and cannot be combined with scan")
        }
        try authorize(query, access)
        let index: FieldIndex = queryEngine.index
        do {
            // Subscribers share results, so first index the writes acknowledged before this call.
            try await index.prepare(for: query)
            let subscriber = try LiveQueries.Subscriber(to: query, in: queryEngine.live)
            return LiveQuery(
                first: try await subscriber.result(from: index), subscriber: subscriber,
                store: store,
                index: index, access: access)
        } catch { throw explain(error) }
    }

    private func authorize(_ query: Query, _ access: Access, prefix: [UInt8] = []) throws {
        guard query.hasValues || query.fields.isEmpty else {
            throw MeshError(.badValues, "a query cannot both omit values and select their fields")
        }
        let site: String? = if case .one(let name) = query.sites { name } else { nil }
        for namespace in query.namespaces {
            try access.requireReading(namespace, prefix)
            _ = try ScopeResolver(store: store).scope(of: namespace, site: site)
        }
    }

    private func explain(_ error: any Error) -> MeshError {
        QueryErrors(store: store, index: queryEngine.index).explain(error)
    }
}
