// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshCore
internal import MeshIndex
package import MeshQuery
internal import MeshReplication
internal import MeshStore

/// Read-only SQL over the indexed fields: ad hoc, or as a named statement. Every method blocks.
package struct SQLStatements: Sendable {
    /// The first rows of a result, in memory.
    package struct Table: RowSink, Sendable {
        private static let rowsMax = 10_000
        private static let bytesMax = 4 << 20

        package private(set) var columns: [String] = []
        package private(set) var rows: [[Scalar]] = []
        package private(set) var isTruncated = false
        private var bytes = 0

        package mutating func begin(columns: [String]) { self.columns = columns }

        package mutating func append(_ row: [Scalar]) -> Bool {
            isTruncated = rows.count >= Self.rowsMax || bytes >= Self.bytesMax
            if isTruncated { return false }
            rows.append(row)
            bytes += row.reduce(0) { $0 + $1.plainText.utf8.count }
            return true
        }
    }

    /// A statement that a client may run.
    package struct Job: Sendable {
        fileprivate let call: SQLCall
        /// Whose permissions decide which namespaces it sees.
        fileprivate let reader: Access
        fileprivate let client: Access
        /// Receives the namespaces that the statement reads, and may refuse them before it starts.
        package var admit: @Sendable (Set<String>) throws -> Void = { _ in }
    }

    package struct Outcome<Rows: Sendable>: Sendable {
        package let rows: Rows
        package let warnings: [FieldWarning]
        package let namespaces: [String]
    }

    private static let adHocTimeout = Duration.milliseconds(250)
    private static let namedTimeout = Duration.seconds(5)

    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    let queryEngine: QueryEngine

    private var definitions: Definitions {
        Definitions(of: "statement", in: NamespacePolicy.statementNamespace, writer)
    }

    package static func requireAdHoc(_ access: Access) throws(MeshError) {
        if access.isAdmin { return }
        if case .token = access, access.mayRead(NamespacePolicy.sqlGrant) { return }
        throw MeshError(.forbidden, "SQL needs the admin socket, or a token that allows _sql")
    }

    /// A `SELECT` over the namespaces that the client may read.
    package func job(
        _ sql: String, arguments: [Scalar], timeout: Duration?, as access: Access
    ) throws -> Job {
        try Self.requireAdHoc(access)
        let call = SQLCall(
            sql, arguments: arguments, timeout: timeout ?? Self.adHocTimeout, isStored: false)
        return Job(call: call, reader: access, client: access)
    }

    /// A named statement. It sees every namespace: its author decided what it reveals.
    package func job(
        named name: String, values: [(name: String, value: String)], as access: Access
    ) throws -> Job {
        guard Self.mayRun(name, access) else {
            throw MeshError.denied(
                "running '\(name)'", needs: "\(NamespacePolicy.statementNamespace):r:\(name)")
        }
        let statement = try Self.parse(try definitions.document(name))
        let arguments: [Scalar]
        do { arguments = try statement.arguments(from: values) } catch {
            throw QueryErrors(store: store, index: queryEngine.index).explain(error)
        }
        let call = SQLCall(
            statement.sql, arguments: arguments, timeout: Self.namedTimeout, isStored: true)
        return Job(call: call, reader: .admin, client: access)
    }

    package func table(of job: Job) async throws -> Outcome<Table> {
        try await queryEngine.inTurn(of: job.client) { try await run(job, into: Table()) }
    }

    package func csv(of job: Job, _ writer: CSVWriter) async throws -> Outcome<CSVSpool> {
        try await queryEngine.inTurn(of: job.client) {
            try await run(job, into: CSVSpool(writer, in: queryEngine.spoolSpace))
        }
    }

    package func all(as access: Access) throws -> [StatementView] {
        try definitions.all().compactMap { name, document in
            guard Self.mayRun(name, access), let parsed = try? Self.parse(document) else {
                return nil
            }
            return StatementView(
                name: name, sql: parsed.sql, parameters: parsed.parameters.map(\.description))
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

    private func run<Sink: RowSink & Sendable>(
        _ job: Job, into empty: Sink
    ) async throws -> Outcome<Sink> {
        let namespaces = try Indexes(writer: writer, queryEngine: queryEngine).all(as: job.reader)
            .map(\.namespace)
            .filter { try ScopeResolver(store: store).holds($0) }
        var call: SQLCall = job.call
        call.caller = job.client.appToken.map { (writer: $0.writer, name: $0.name) }
        do {
            var sink: Sink = empty
            var read: Set<String> = []
            let warnings: [FieldWarning] = try await queryEngine.index.run(
                call, over: namespaces, isOperator: job.client.isAdmin, into: &sink
            ) {
                try job.admit($0)
                read = $0
            }
            return Outcome(rows: sink, warnings: warnings, namespaces: read.sorted())
        } catch { throw QueryErrors(store: store, index: queryEngine.index).explain(error) }
    }

    private static func parse(_ document: [UInt8]) throws -> NamedStatement {
        do throws(QueryError) { return try NamedStatement(decoding: document) } catch {
            throw MeshError(.badSelector, error.description)
        }
    }

    /// A grant names a whole statement: `sales` does not allow `sales-by-cashier`.
    static func mayRun(_ name: String, _ access: Access) -> Bool {
        let namespace = NamespacePolicy.statementNamespace
        guard case .token(let token) = access else { return access.mayRead(namespace) }
        return token.grants.contains {
            $0.covers(namespace) && ($0.prefix.isEmpty || $0.prefix == Array(name.utf8))
        }
    }
}
