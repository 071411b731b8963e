// SPDX-License-Identifier: Apache-2.0

import CLibPQ
import MeshPQ

struct PostgresStatement {
    let sql: String
    var parameters: [[UInt8]] = []
    /// Whether to use a prepared statement, which suits plans that stay good as tables grow.
    var isPrepared = false
}

/// Runs transactions on a connection, without round trips for BEGIN, savepoints or COMMIT.
final class PostgresPipeline {
    private let connection: PostgresConnection
    private var preparedNames: [String: String] = [:]

    init(_ connection: PostgresConnection) { self.connection = connection }

    var isInTransaction: Bool { PQtransactionStatus(connection.handle) != PQTRANS_IDLE }

    /// Runs a statement in a savepoint. On a data error, rolls it back and returns the error.
    func attempt(_ statement: PostgresStatement) throws -> PQError? {
        do {
            try run([.init(sql: "SAVEPOINT attempt"), statement, .init(sql: "RELEASE attempt")])
            return nil
        } catch let failure as PQError where failure.refusesData {
            try connection.run("ROLLBACK TO attempt; RELEASE attempt")
            return failure
        }
    }

    /// Reads a result of any size within the transaction, with one round trip for each page.
    func scan(_ query: String, text: [String], pageSize: Int, body: ([TextRow]) throws -> Void)
        throws
    {
        let declaration = "DECLARE scan NO SCROLL CURSOR FOR \(query)"
        try run([.init(sql: declaration, parameters: text.map { Array($0.utf8) })])
        while case let rows = try connection.rows("FETCH \(pageSize) scan", []), !rows.isEmpty {
            try Task.checkCancellation()
            try body(rows)
        }
        try connection.run("CLOSE scan")
    }

    func commit(after statements: [PostgresStatement]) throws {
        try run(statements + [.init(sql: "COMMIT")])
    }

    private func run(_ body: [PostgresStatement]) throws {
        // A deferred constraint would fail the commit, where no row can be blamed for it.
        let begin = isInTransaction ? [] : ["BEGIN", "SET CONSTRAINTS ALL IMMEDIATE"]
        let statements = begin.map { PostgresStatement(sql: $0) } + body
        for statement in statements where statement.isPrepared { try prepare(statement.sql) }
        _ = try connection.run(statements, names: preparedNames)
    }

    private func prepare(_ sql: String) throws {
        guard preparedNames[sql] == nil else { return }
        let name = "meshbridge_\(preparedNames.count)"
        _ = try connection.takeRows(of: PQprepare(connection.handle, name, sql, 0, nil))
        preparedNames[sql] = name
    }
}
