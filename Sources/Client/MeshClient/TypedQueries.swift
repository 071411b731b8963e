// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

extension NodeClient {
    /// Runs a query and decodes the JSON value of each match.
    ///
    /// - Throws: a `Problem` from the server, or a `DecodingError` if a value is not a `Value`.
    public func query<Value: Decodable & Sendable>(
        _ query: RecordQuery, as type: Value.Type
    ) async throws -> QueryResult<Value> {
        try QueryResult(json: try await self.query(query.namespace, try query.json()))
    }
}

extension SiteClient {
    /// Runs a query on the first server of the site that responds.
    public func query<Value: Decodable & Sendable>(
        _ query: RecordQuery, as type: Value.Type
    ) async throws -> QueryResult<Value> {
        try await ask { try await $0.query(query, as: Value.self) }
    }
}
