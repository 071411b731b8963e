// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

/// Statements with names, and the schemas of namespaces.
extension NodeClient {
    /// The statements that may be run.
    public func statements() async throws -> StatementsView { try await get("/v1/statements") }

    /// The rows of a statement, as JSON or CSV.
    ///
    /// - Parameter values: what its parameters are to be.
    public func run(
        statement name: String, _ values: [(String, String)], asCSV: Bool = false
    ) async throws -> [UInt8] {
        let path = Self.path(ofStatement: name, values)
        let type = asCSV ? "text/csv" : "application/json"
        return try await connection.answer(Call(path: path, headers: [("Accept", type)])).body
    }

    static func path(ofStatement name: String, _ values: [(String, String)]) -> String {
        let all = values.map { "\(escape($0))=\(escape($1))" }.joined(separator: "&")
        return "/v1/statements/\(escape(name))" + (all.isEmpty ? "" : "?\(all)")
    }

    /// Writes a statement for others; only a central node takes it.
    public func define(_ statement: StatementView) async throws {
        struct Definition: Encodable {
            let sql: String
            let parameters: [String]
        }
        let body = Definition(sql: statement.sql, parameters: statement.parameters)
        try await put("/v1/statements/\(Self.escape(statement.name))", try MeshJSON.encode(body))
    }

    /// Takes a statement away.
    public func remove(statement name: String) async throws {
        try await delete("/v1/statements/\(Self.escape(name))")
    }

    /// What the values of a namespace have to be, as JSON Schema.
    public func schema(of namespace: String) async throws -> [UInt8] {
        try await connection.answer(Call(path: "/v1/schemas/\(Self.escape(namespace))")).body
    }

    /// Says what they have to be; only a central node takes it.
    public func define(schema: [UInt8], of namespace: String) async throws {
        try await put("/v1/schemas/\(Self.escape(namespace))", schema)
    }

    /// Takes a schema away.
    public func removeSchema(of namespace: String) async throws {
        try await delete("/v1/schemas/\(Self.escape(namespace))")
    }

    private func put(_ path: String, _ body: some Sequence<UInt8>) async throws {
        _ = try await connection.answer(Call("PUT", path, json: Array(body)))
    }

    private func delete(_ path: String) async throws {
        _ = try await connection.answer(Call(method: "DELETE", path: path))
    }
}
