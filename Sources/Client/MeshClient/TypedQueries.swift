// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

extension NodeClient {
    /// Runs a query and decodes the JSON value of each match. A scan runs to its end.
    ///
    /// - Throws: a `Problem` from the server, or a `DecodingError` if a value is not a `Value`.
    public func query<Value: Decodable & Sendable>(
        _ query: RecordQuery, as type: Value.Type
    ) async throws -> QueryResult<Value> {
        try await QueryResult(of: query, over: connection)
    }
}

extension QueryResult {
    fileprivate init(of query: RecordQuery, over connection: HTTPConnection) async throws {
        let path: String = "/v1/query/\(Path.escape(query.namespace))"
        var lastWarnings: [QueryWarning]?
        let json: [UInt8] = try await query.finalResult { body in
            let response: APIResponse = try await connection.perform(
                APICall("POST", path, json: body))
            lastWarnings = response.warnings
            return response.body
        }
        try self.init(json: json)
        add(lastWarnings)
    }
}
