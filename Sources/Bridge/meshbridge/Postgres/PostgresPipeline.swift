// SPDX-License-Identifier: Apache-2.0

import CLibPQ
import MeshBridgeCore

struct PostgresStatement {
    let sql: String
    var parameters: [[UInt8]] = []
    /// Whether the session keeps the plan. That suits plans that no table's growth invalidates.
    var isPrepared = false
}

/// Runs transactions on a connection, without round trips for BEGIN, savepoints or COMMIT.
final class PostgresPipeline {
    private let connection: PostgresConnection
    private var preparedNames: [String: String] = [:]

    init(_ connection: PostgresConnection) { self.connection = connection }

    var isInTransaction: Bool { PQtransactionStatus(connection.handle) != PQTRANS_IDLE }

    /// Adds a statement to the transaction. If its values are refused, it has no effect.
    func attempt(_ statement: PostgresStatement) throws -> PostgresConnection.Failure? {
        do {
            try run([.init(sql: "SAVEPOINT attempt"), statement, .init(sql: "RELEASE attempt")])
            return nil
        } catch let failure as PostgresConnection.Failure where failure.refusesData {
            try connection.run("ROLLBACK TO attempt; RELEASE attempt")
            return failure
        }
    }

    /// Reads a result of any size within the transaction, with one round trip for each page.
    func scan(_ query: String, text: [String], pageSize: Int, body: ([[String]]) throws -> Void)
        throws
    {
        let declaration = "DECLARE scan NO SCROLL CURSOR FOR \(query)"
        try run([.init(sql: declaration, parameters: text.map { Array($0.utf8) })])
        while case let rows = try connection.query("FETCH \(pageSize) scan", []), !rows.isEmpty {
            try Task.checkCancellation()
            try body(rows)
        }
        try connection.run("CLOSE scan")
    }

    /// Commits unless one of the statements fails.
    func commit(after statements: [PostgresStatement]) throws {
        try run(statements + [.init(sql: "COMMIT")])
    }

    private func run(_ body: [PostgresStatement]) throws {
        // A deferred constraint would fail the commit, where no row can be blamed for it.
        let begin = isInTransaction ? [] : ["BEGIN", "SET CONSTRAINTS ALL IMMEDIATE"]
        let statements = begin.map { PostgresStatement(sql: $0) } + body
        let names = try statements.map { $0.isPrepared ? try prepare($0.sql) : nil }
        let handle = connection.handle
        try require(PQenterPipelineMode(handle))
        for (statement, name) in zip(statements, names) { try require(send(statement, as: name)) }
        try require(PQpipelineSync(handle))
        var firstError: (any Error)?
        for _ in statements {
            // The server skips all statements after a failure. A null ends each one's results.
            do { _ = try connection.rows(of: PQgetResult(handle)) } catch {
                firstError = firstError ?? error
            }
            PQclear(PQgetResult(handle))
        }
        PQclear(PQgetResult(handle))
        let status = PQexitPipelineMode(handle)
        if let firstError { throw firstError }
        try require(status)
    }

    private func prepare(_ sql: String) throws -> String {
        if let name = preparedNames[sql] { return name }
        let name = "meshbridge_\(preparedNames.count)"
        _ = try connection.rows(of: PQprepare(connection.handle, name, sql, 0, nil))
        preparedNames[sql] = name
        return name
    }

    private func send(_ statement: PostgresStatement, as name: String?) -> Int32 {
        Arena.with { arena in
            let (handle, count) = (connection.handle, Int32(statement.parameters.count))
            let values = statement.parameters.map { UnsafePointer<CChar>(arena.copy($0)) }
            let lengths = statement.parameters.map { Int32($0.count) }
            let binary = [Int32](repeating: 1, count: lengths.count)
            if let name {
                return PQsendQueryPrepared(handle, name, count, values, lengths, binary, 0)
            }
            return PQsendQueryParams(handle, statement.sql, count, nil, values, lengths, binary, 0)
        }
    }

    private func require(_ status: Int32) throws {
        guard status == 1 else {
            throw BridgeError("PostgreSQL: \(String(cString: PQerrorMessage(connection.handle)))")
        }
    }
}
