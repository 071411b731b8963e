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
            try await query.finalResult { body in
                try await result(of: try parse(body, in: query.namespace), as: .local).json
            }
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
        let query: Query = try authorized(query, for: access)
        let index: FieldIndex = queryEngine.index
        do {
            let page: ResultPage =
                try await query.scan == nil ? index.execute(query) : index.scan(query)
            let json = QueryWriter.json(page, query)
            return (json, QueryWriter.tag(of: json))
        } catch { throw explain(error, of: query) }
    }

    /// Starts a live query. Blocks.
    package func follow(_ query: Query, as access: Access) async throws -> LiveQuery {
        guard query.scan == nil else {
            throw MeshError(
                .badSelector, "a live query needs an index, and cannot be combined with scan")
        }
        let query: Query = try authorized(query, for: access)
        let index: FieldIndex = queryEngine.index
        do {
            // Subscribers share results, so first index the writes acknowledged before this call.
            try await index.prepare(for: query)
            let subscriber = try LiveQueries.Subscriber(
                to: query, for: access.account, in: queryEngine.live)
            return LiveQuery(
                first: try await subscriber.result(from: index), subscriber: subscriber,
                store: store,
                index: index, access: access)
        } catch { throw explain(error, of: query) }
    }

    /// Confines the query to its key prefix, unless the client may read the whole namespace.
    private func authorized(_ query: Query, for access: Access) throws -> Query {
        guard query.hasValues || query.fields.isEmpty else {
            throw MeshError(.badValues, "a query cannot both omit values and select their fields")
        }
        let prefix: [UInt8] = query.condition.keyPrefix
        if !access.mayRead(query.namespace, prefix), access.mayReadPart(of: query.namespace) {
            throw MeshError(
                .forbidden,
                "the token allows only some keys of \(query.namespace); select a prefix within its grant with 'prefix' in a URL or '$beginsWith' on '_key', or use a token with the grant \(query.namespace):r"
            )
        }
        try access.requireReading(query.namespace, prefix)
        if let join = query.join { try access.requireReading(join.namespace) }
        let site: String? = if case .one(let name) = query.sites { name } else { nil }
        for namespace in query.namespaces {
            _ = try ScopeResolver(store: store).scope(of: namespace, site: site)
            // The definition of the index may be missing too, which must not cause `needs_index`.
            try store.repairs.requireFilled(namespace: namespace, site: site)
        }
        return access.mayRead(query.namespace) ? query : query.confined
    }

    private func explain(_ error: any Error, of query: Query? = nil) -> MeshError {
        QueryErrors(store: store, index: queryEngine.index, isConfined: query?.confinement != nil)
            .explain(error)
    }
}
