// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import GRDB
internal import GRDBSQLite
package import MeshQuery
internal import MeshStore

extension FieldIndex {
    /// How long the search for an answer may take.
    private static let nanoseconds: UInt64 = 5_000_000_000
    /// The most prepared statements that a connection keeps.
    private static let statementsMax = 128

    /// Runs a query. It waits for the disk.
    ///
    /// - Parameter patience: how long it waits for an index that is being built.
    package func answer(
        _ query: Query, patience: Duration = .seconds(1)
    ) throws -> QueryAnswer {
        var query = query
        if query.text.map({ TextSearch.words(of: $0).isEmpty }) ?? false { query.text = nil }
        return try explainingErrors(in: query.namespace) { try find(query, patience) }
    }

    /// Waits a moment for the indexes that a query needs, where they are being built.
    package func prepare(for query: Query) throws {
        try query.check { try definition(of: $0) }
        for name in query.namespaces {
            _ = try follower.index(name)
        }
    }

    /// The shapes of the values in each indexed field.
    package func statistics(of namespace: String) throws -> FieldStatistics {
        try explainingErrors(in: namespace) {
            try catchUp()
            let (index, database) = try follower.index(namespace)
            try catchUp()
            return try database.read { try index.tables.statistics(of: namespace, $0) }
        }
    }

    private func explainingErrors<T>(in namespace: String, _ body: () throws -> T) throws -> T {
        do { return try body() } catch let error as DatabaseError {
            let message = error.message ?? ""
            let limits = [
                "parser stack", "Expression tree", "too many", "variable number", "LIKE or",
            ]
            switch error.resultCode {
            case .SQLITE_INTERRUPT:
                throw QueryRefusal("the query exceeded its time limit; add filters to narrow it")
            case .SQLITE_CORRUPT, .SQLITE_NOTADB:
                follower.discard()
                throw IndexIncomplete(namespace: namespace, count: 0)
            case .SQLITE_ERROR where limits.contains(where: message.hasPrefix):
                throw QueryRefusal("the query is too complex (\(message)); use fewer conditions")
            // The definition was replaced, or the index discarded, after the tables were chosen.
            case .SQLITE_ERROR where message.hasPrefix("no such table"),
                .SQLITE_MISUSE where message == "Connection is closed":
                throw IndexIncomplete(namespace: namespace, count: 0)
            default: throw error
            }
        }
    }

    private func find(_ query: Query, _ patience: Duration) throws -> QueryAnswer {
        try query.check { try definition(of: $0) }
        let site: String? = if case .one(let name) = query.sites { name } else { nil }
        try store.repairs.requireComplete(namespaces: query.namespaces, site: site)
        // In a new epoch this gives up the indexes, which must not be taken before.
        try catchUp()
        let (index, database) = try follower.index(query.namespace, patience)
        let joined = try query.join.map { try follower.index($0.namespace, patience).0.tables }
        try catchUp()
        return try database.unsafeRead { db in
            Self.limitStatementCache(db)
            // One state of the tables for all parts of the answer.
            try db.cachedStatement(sql: "BEGIN").execute()
            // It has only read, and an interrupted query has already ended the transaction.
            defer { try? db.cachedStatement(sql: "COMMIT").execute() }
            var end = DispatchTime.now().uptimeNanoseconds + Self.nanoseconds
            return try withUnsafeMutablePointer(to: &end) { end in
                let isLate: @convention(c) (UnsafeMutableRawPointer?) -> Int32 = { end in
                    let end = end?.load(as: UInt64.self) ?? 0
                    return DispatchTime.now().uptimeNanoseconds > end ? 1 : 0
                }
                // Expressions may take long for each row.
                sqlite3_progress_handler(db.sqliteConnection, 200, isLate, end)
                defer { sqlite3_progress_handler(db.sqliteConnection, 0, nil, nil) }
                return try QueryRun(query, index.tables, joined: joined, db: db, store: store)
                    .answer()
            }
        }
    }

    /// Clients choose the shapes of queries, and GRDB's cache has no limit of its own.
    private static func limitStatementCache(_ db: Database) {
        var (count, bytes) = (0, 0)
        var statement = sqlite3_next_stmt(db.sqliteConnection, nil)
        while statement != nil {
            count += 1
            bytes += sqlite3_sql(statement).map { String(cString: $0).utf8.count } ?? 0
            statement = sqlite3_next_stmt(db.sqliteConnection, statement)
        }
        if count > statementsMax || bytes > 128 << 10 { db.clearSchemaCache() }
    }
}
