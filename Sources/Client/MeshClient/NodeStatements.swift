// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

/// Saved SQL statements, and the schemas of namespaces.
extension NodeClient {
    /// The saved statements that this client may run.
    public func statements() async throws -> StatementsView { try await get("/v1/statements") }

    /// Runs a saved statement, and returns its rows as JSON or CSV.
    ///
    /// - Parameter values: the names and values of its parameters.
    public func run(
        statement name: String, _ values: [(String, String)], asCSV: Bool = false
    ) async throws -> [UInt8] {
        let path = Path.path(ofStatement: name, values)
        let type = asCSV ? "text/csv" : "application/json"
        return try await connection.perform(APICall(path: path, headers: [("Accept", type)])).body
    }

    /// Saves a statement. The node must be central.
    public func define(_ statement: StatementView) async throws {
        struct Definition: Encodable {
            let sql: String
            let parameters: [String]
        }
        let body = Definition(sql: statement.sql, parameters: statement.parameters)
        let path: String = "/v1/statements/\(Path.escape(statement.name))"
        _ = try await connection.perform(APICall("PUT", path, encoding: body))
    }

    /// Removes a saved statement.
    public func remove(statement name: String) async throws {
        try await delete("/v1/statements/\(Path.escape(name))")
    }

    /// The JSON Schema that a namespace's values must match.
    public func schema(of namespace: String) async throws -> [UInt8] {
        try await body(at: "/v1/schemas/\(Path.escape(namespace))")
    }

    /// Sets a namespace's JSON Schema. The node must be central.
    public func define(schema: [UInt8], of namespace: String) async throws {
        let path: String = "/v1/schemas/\(Path.escape(namespace))"
        _ = try await connection.perform(APICall("PUT", path, json: schema))
    }

    /// Removes a namespace's schema.
    public func removeSchema(of namespace: String) async throws {
        try await delete("/v1/schemas/\(Path.escape(namespace))")
    }
}
