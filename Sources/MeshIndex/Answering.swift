// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Foundation
internal import GRDB
internal import GRDBSQLite
package import MeshCore
package import MeshQuery
internal import MeshReplication
package import MeshRules
internal import MeshStore

/// What was found.
package struct QueryAnswer: Sendable {
    /// A record as it stands now.
    package struct Hit: Sendable {
        package let scope: Scope
        package let state: KeyState
    }

    /// The records, in the order that was asked for, each with those that were joined to it.
    package var hits: [(hit: Hit, joined: [Hit])] = []
    /// How many there are in all; nil where that was not asked.
    package var total: Int?
    /// How many records have each value of a field, the most frequent first.
    package var facets: [(path: FieldPath, counts: [(value: Scalar, count: Int)])] = []
    /// Where the next page begins; nil after the last.
    package var next: Int?
}

extension FieldIndex {
    /// Most joined records that are shown with one.
    private static let joinedMax = 50

    /// Most bytes of values in one answer; then the page ends.
    private static let bytesMax = 4 << 20
    /// How long the search for an answer may take.
    private static let nanoseconds: UInt64 = 5_000_000_000

    /// Answers a question. It waits for the disk.
    ///
    /// - Parameter patience: how long it waits for an index that is being built.
    package func answer(
        _ query: Query, patience: Duration = .seconds(1)
    ) throws -> QueryAnswer {
        var query = query
        if query.text.map({ QuerySQL.words(of: $0).isEmpty }) ?? false { query.text = nil }
        do { return try find(query, patience) } catch let error as DatabaseError {
            switch error.resultCode {
            case .SQLITE_INTERRUPT:
                throw QueryRefusal("the query exceeded its time limit; add filters to narrow it")
            case .SQLITE_CORRUPT, .SQLITE_NOTADB:
                discard()
                throw IndexIncomplete(namespace: query.namespace, count: 0)
            default: throw error
            }
        }
    }

    /// Waits a moment for the indexes that a question needs, where they are being built.
    package func prepare(for query: Query) throws {
        try query.check { try definition(of: $0) }
        for name in query.namespaces {
            _ = try index(name)
        }
    }

    private func find(_ query: Query, _ patience: Duration) throws -> QueryAnswer {
        try query.check { try definition(of: $0) }
        let site: String? = if case .one(let name) = query.sites { name } else { nil }
        for name in query.namespaces { try store.requireComplete(namespace: name, site: site) }
        // In a new epoch this gives up the indexes, which must not be taken before.
        try catchUp()
        let (index, database) = try index(query.namespace, patience)
        let joined = try query.join.map { try self.index($0.namespace, patience).0.tables }
        try catchUp()
        return try database.unsafeRead { db in
            // One state of the tables for all parts of the answer.
            try db.execute(sql: "BEGIN")
            defer { try? db.execute(sql: "COMMIT") }
            var end = DispatchTime.now().uptimeNanoseconds + Self.nanoseconds
            return try withUnsafeMutablePointer(to: &end) { end in
                let isLate: @convention(c) (UnsafeMutableRawPointer?) -> Int32 = { end in
                    let end = end?.load(as: UInt64.self) ?? 0
                    return DispatchTime.now().uptimeNanoseconds > end ? 1 : 0
                }
                // Expressions may take long for each row.
                sqlite3_progress_handler(db.sqliteConnection, 100, isLate, end)
                defer { sqlite3_progress_handler(db.sqliteConnection, 0, nil, nil) }
                return try answer(query, index.tables, joined: joined, db: db)
            }
        }
    }

    private func answer(
        _ query: Query, _ tables: IndexTables, joined: IndexTables?, db: Database
    ) throws -> QueryAnswer {
        var (answer, sql) = (QueryAnswer(), QuerySQL())
        var hits = sql.hits(query, tables, joined: joined)
        var arguments = StatementArguments(sql.arguments)
        let order = Self.order(query, tables)
        if query.wantsTotal || !query.facets.isEmpty || joined != nil {
            // Found once, and then counted and sorted in each way.
            let rank = order.isRank ? "x.rank" : "0"
            try db.execute(
                sql: "CREATE TEMP TABLE IF NOT EXISTS hit(id INTEGER PRIMARY KEY, rank)")
            try db.execute(sql: "DELETE FROM temp.hit")
            try db.makeStatement(
                sql: "INSERT OR IGNORE INTO temp.hit SELECT d.id, \(rank) \(hits)"
            )
            .execute(arguments: arguments)
            answer.total = try Int.fetchOne(db, sql: "SELECT count(*) FROM temp.hit")
            answer.facets = try query.facets.map { ($0, try Self.count($0, tables, db: db)) }
            hits = "FROM temp.hit x JOIN \(tables.rows) d ON d.id = x.id"
            arguments = StatementArguments()
        }
        let page = "ORDER BY \(order.text) LIMIT \(query.limit + 1) OFFSET \(query.offset)"
        let ids = try Row.fetchAll(
            db.makeStatement(sql: "SELECT d.id, d.key, d.site \(hits) \(page)"),
            arguments: arguments)
        let link = QuerySQL.split(query, tables, joined: joined).link
        var (bytes, taken) = (0, 0)
        for row in ids.prefix(query.limit) where bytes <= Self.bytesMax {
            taken += 1
            let (id, key, site): (Int64, String, String) = (row[0], row[1], row[2])
            guard let hit = try hit(query.namespace, key, site: site) else { continue }
            bytes += hit.state.value?.record.body.count ?? 0
            answer.hits.append(
                (hit, try link.map { try others(of: id, $0, query, tables: tables, db: db) } ?? []))
        }
        if ids.count > taken { answer.next = query.offset + taken }
        return answer
    }

    /// - Returns: whether the best match comes first, too.
    private static func order(
        _ query: Query, _ tables: IndexTables
    ) -> (text: String, isRank: Bool) {
        var parts = query.orders.compactMap { order in
            tables.column(of: order.path).map { "d.\($0)" + (order.descends ? " DESC" : "") }
        }
        let isRank = query.orders.isEmpty && query.text != nil
        if isRank { parts.append("x.rank") }
        return ((parts + ["d.key", "d.site"]).joined(separator: ", "), isRank)
    }

    private static func count(
        _ path: FieldPath, _ tables: IndexTables, db: Database
    ) throws -> [(value: Scalar, count: Int)] {
        let (source, column, count): (String, String, String)
        if let names = path.list, let list = tables.list(names),
            let field = tables.column(of: path.inElement, in: list)
        {
            source = "\(tables.elements(list)) e ON e.doc = hit.id"
            (column, count) = ("e.\(field)", "count(DISTINCT e.doc)")
        } else if let field = tables.column(of: path) {
            (source, column, count) = (
                "\(tables.rows) d ON d.id = hit.id", "d.\(field)", "count(*)"
            )
        } else {
            return []
        }
        return try Row.fetchAll(
            db,
            sql: """
                SELECT \(column), \(count) FROM temp.hit JOIN \(source) WHERE \(column) IS NOT NULL
                GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT \(Query.facetValuesMax)
                """
        ).map { (Scalar($0[0] as DatabaseValue), $0[1]) }
    }

    private func others(
        of id: Int64, _ link: QuerySQL.Link, _ query: Query, tables: IndexTables, db: Database
    ) throws -> [QueryAnswer.Hit] {
        var sql = QuerySQL()
        let text = sql.joined(to: id, link, query, tables: tables)
        return try Row.fetchAll(
            db.makeStatement(sql: text + " LIMIT \(Self.joinedMax)"),
            arguments: StatementArguments(sql.arguments)
        ).compactMap { try hit(link.join.namespace, $0[0], site: $0[1]) }
    }

    /// The record of a row, verified, as it is now; nil where it has gone meanwhile.
    private func hit(_ namespace: String, _ key: String, site: String) throws -> QueryAnswer.Hit? {
        guard let scope = try store.policy(of: namespace)?.scope(of: namespace, site: site),
            let state = try store.get(try RecordKey(key), in: scope), state.value != nil
        else { return nil }
        return QueryAnswer.Hit(scope: scope, state: state)
    }
}
