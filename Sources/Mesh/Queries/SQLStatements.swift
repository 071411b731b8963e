// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshCore
internal import MeshIndex
package import MeshQuery
internal import MeshReplication

/// Read-only SQL over the indexed fields: ad hoc, or as a named statement. Every method blocks.
package struct SQLStatements: Sendable {
    package struct Table: Sendable {
        package let columns: [String]
        package let rows: [[Scalar]]
        package let isTruncated: Bool
    }

    private static let adHocTimeout = Duration.milliseconds(250)
    private static let namedTimeout = Duration.seconds(5)

    let node: MeshNode

    private var definitions: Definitions {
        Definitions(of: "statement", in: NamespacePolicy.statementNamespace, node.store)
    }

    /// Fails unless the client may run its own SQL.
    package static func requireAdHoc(_ access: Access) throws(MeshError) {
        if access.isAdmin { return }
        if case .token = access, access.mayRead(NamespacePolicy.sqlGrant) { return }
        throw MeshError(.forbidden, "SQL needs the admin socket, or a token that allows _sql")
    }

    /// Runs a `SELECT` over the namespaces that the client may read.
    package func run(
        _ sql: String, arguments: [Scalar], timeout: Duration?, as access: Access
    ) async throws -> Table {
        try Self.requireAdHoc(access)
        return try await run(
            sql, arguments, visibleTo: access, for: access, timeout: timeout ?? Self.adHocTimeout)
    }

    /// Runs a named statement. It sees every namespace: its author decided what it reveals.
    package func run(
        named name: String, values: [(name: String, value: String)], as access: Access
    ) async throws -> Table {
        guard Self.mayRun(name, access) else {
            throw MeshError.denied(
                "running '\(name)'", needs: "\(NamespacePolicy.statementNamespace):r:\(name)")
        }
        let statement = try Self.parse(try definitions.document(name))
        let arguments: [Scalar]
        do { arguments = try statement.arguments(from: values) } catch {
            throw node.queries.explain(error)
        }
        return try await run(
            statement.sql, arguments, visibleTo: .admin, for: access, timeout: Self.namedTimeout)
    }

    /// The named statements that a client may run.
    package func all(as access: Access) throws -> [StatementView] {
        try definitions.all().compactMap { name, document in
            guard Self.mayRun(name, access), let one = try? Self.parse(document) else { return nil }
            return StatementView(
                name: name, sql: one.sql, parameters: one.parameters.map(\.description))
        }
    }

    package func define(_ document: [UInt8], named name: String) async throws {
        guard Name.isValid(name) else {
            throw MeshError(.badSelector, "'\(name)' is not a valid statement name")
        }
        _ = try Self.parse(document)
        try await definitions.define(name, as: document, contentType: NamedStatement.contentType)
    }

    package func remove(named name: String) async throws { try await definitions.remove(name) }

    private func run(
        _ sql: String, _ arguments: [Scalar], visibleTo reader: Access, for client: Access,
        timeout: Duration
    ) async throws -> Table {
        let namespaces = try node.queries.indexes.all(as: reader).map(\.namespace)
        let index = node.queryEngine.index
        do {
            let found = try await index.turns.take(isOperator: client.isAdmin) {
                try index.insight(sql, arguments, over: namespaces, within: timeout)
            }
            return Table(columns: found.columns, rows: found.rows, isTruncated: found.isCut)
        } catch { throw node.queries.explain(error) }
    }

    private static func parse(_ document: [UInt8]) throws -> NamedStatement {
        do throws(QueryRefusal) { return try NamedStatement(decoding: document) } catch {
            throw MeshError(.badSelector, error.description)
        }
    }

    /// A grant names a whole statement: `sales` does not allow `sales-by-cashier`.
    private static func mayRun(_ name: String, _ access: Access) -> Bool {
        let namespace = NamespacePolicy.statementNamespace
        guard case .token(let token) = access else { return access.mayRead(namespace) }
        return token.grants.contains {
            $0.covers(namespace) && ($0.prefix.isEmpty || $0.prefix == Array(name.utf8))
        }
    }
}
