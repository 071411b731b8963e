// SPDX-License-Identifier: Apache-2.0

internal import GRDB
package import MeshCore
package import MeshQuery
internal import MeshReplication
package import MeshRules
internal import MeshStore

/// One page of a query's result.
package struct QueryAnswer: Sendable {
    /// A record as it is now.
    package struct Hit: Sendable {
        package let scope: Scope
        package let state: KeyState
        /// The value, or one of the entries of a log that share the key.
        package let version: StoredVersion
        /// The position of `version` among those entries.
        package let entry: Int
    }

    /// The records in order, each with those that were joined to it.
    package var hits: [(hit: Hit, joined: [Hit])] = []
    /// The number of all matches, if they were counted.
    package var total: Int?
    /// How many records have each value of a field, the most frequent first.
    package var facets: [(path: FieldPath, counts: [(value: Scalar, count: Int)])] = []
    /// Where the next page begins; nil after the last.
    package var next: PageToken?
    /// The same place as a count of rows, which stays true while this page is kept up to date.
    package var nextByOffset: PageToken?
    package var warnings: [FieldWarning] = []
}

/// Executes one query inside a read transaction.
struct QueryRun {
    /// The most joined records that are shown with one record.
    private static let joinedMax = 50
    /// A page ends once its values exceed this.
    private static let bytesMax = 4 << 20

    private let sql: QuerySQL
    private let warnings: [FieldWarning]
    private let db: Database
    private let store: Store
    private var query: Query { sql.query }
    private var tables: IndexTables { sql.own.tables }

    init(
        _ query: Query, _ tables: IndexTables, joined: IndexTables?, db: Database, store: Store
    ) throws {
        (self.db, self.store) = (db, store)
        let own = ConditionSQL(
            tables: tables, statistics: try tables.statistics(of: query.namespace, db), row: "d")
        var (other, warnings): (ConditionSQL?, _) = (nil, own.statistics.warnings(for: query.uses))
        if let join = query.join, let joined {
            let statistics = try joined.statistics(of: join.namespace, db)
            other = ConditionSQL(tables: joined, statistics: statistics, row: "s")
            warnings += statistics.warnings(for: join.condition.uses)
        }
        self.warnings = warnings
        sql = try QuerySQL(query, own: own, joined: other)
        if let cursor = query.page.cursor, sql.isRanked || !cursor.fits(query.orders) {
            throw QueryRefusal("the page token belongs to a query with another sort order")
        }
    }

    func answer() throws -> QueryAnswer {
        var (answer, bind) = (QueryAnswer(warnings: warnings), Bindings())
        var matches = sql.matches(bind: &bind)
        if query.wantsTotal || !query.facets.isEmpty || query.join != nil {
            answer.total = try collect(matches, bind)
            answer.facets = try query.facets.map { ($0, try counts(of: $0)) }
            matches = "FROM temp.hit x CROSS JOIN \(tables.rows) d WHERE d.id = x.id"
            bind = Bindings()
        }
        let rows = try page(of: matches, bind)
        var joinBind = Bindings()
        let join = try query.join.map { _ in
            try db.cachedStatement(
                sql: sql.joinedRecords(bind: &joinBind) + " LIMIT \(Self.joinedMax)")
        }
        var (bytes, taken) = (0, 0)
        for row in rows.prefix(query.limit) where bytes <= Self.bytesMax {
            taken += 1
            guard let hit = try hit(in: query.namespace, row) else { continue }
            var joined: [QueryAnswer.Hit] = []
            if let join, let namespace = query.join?.namespace {
                let arguments = StatementArguments(joinBind.values + [row[0] as DatabaseValue])
                joined = try Row.fetchAll(join, arguments: arguments).compactMap {
                    try self.hit(in: namespace, $0)
                }
            }
            bytes += joined.reduce(hit.version.record.body.count) {
                $0 + $1.version.record.body.count
            }
            answer.hits.append((hit, joined))
        }
        guard rows.count > taken else { return answer }
        let byOffset = PageToken(after: query.page.cursor, offset: query.page.offset + taken)
        answer.nextByOffset = byOffset
        answer.next = token(after: rows[taken - 1]) ?? byOffset
        return answer
    }

    /// Nil where a cursor would not work: every write changes all ranks, and URLs are short.
    private func token(after row: Row) -> PageToken? {
        guard !sql.isRanked else { return nil }
        let values: [Scalar] = row.databaseValues.dropFirst().map { Scalar($0) }
        let token = PageToken(after: .init(query.orders, values: values))
        return token.description.utf8.count <= PageToken.bytesMax ? token : nil
    }

    /// Stores the matches, to count and sort them without searching again.
    ///
    /// - Returns: their number.
    private func collect(_ matches: String, _ bind: Bindings) throws -> Int {
        let lookUp = try db.cachedStatement(
            sql: "SELECT 1 FROM temp.sqlite_master WHERE name = 'hit'")
        if try Row.fetchOne(lookUp) == nil {
            // Without statistics, SQLite assumes a million matches. It then reads all records into
            // a Bloom filter before each join with them.
            try db.execute(
                sql: """
                    CREATE TEMP TABLE hit(id INTEGER PRIMARY KEY, rank);
                    INSERT INTO temp.hit VALUES(0, 0);
                    ANALYZE temp.hit
                    """)
        }
        try db.cachedStatement(sql: "DELETE FROM temp.hit").execute()
        let rank = sql.isRanked ? "x.rank" : "0"
        try db.cachedStatement(
            sql: "INSERT OR IGNORE INTO temp.hit SELECT d.id, \(rank) \(matches)"
        )
        .execute(arguments: StatementArguments(bind.values))
        return db.changesCount
    }

    /// One row more than the page holds, if there is one: the id, then `SortOrder.columns`.
    private func page(of matches: String, _ bind: Bindings) throws -> [Row] {
        let order = SortOrder(query.orders, tables)
        var ranges = query.page.cursor.map { order.ranges(after: $0, bind) } ?? [("1", bind)]
        if query.page.offset > 0, let widest = ranges.first?.1 {
            ranges = [(ranges.map { "(\($0.0))" }.joined(separator: " OR "), widest)]
        }
        let terms = (sql.isRanked ? ["x.rank"] : []) + order.terms
        var rows: [Row] = []
        for (range, var bind) in ranges where rows.count <= query.limit {
            let limit = bind.add(.integer(Int64(query.limit + 1 - rows.count)))
            let offset = bind.add(.integer(Int64(query.page.offset)))
            let statement = try db.cachedStatement(
                sql: """
                    SELECT d.id, \(order.columns.joined(separator: ", ")) \(matches) AND (\(range))
                    ORDER BY \(terms.joined(separator: ", ")) LIMIT \(limit) OFFSET \(offset)
                    """)
            rows += try Row.fetchAll(statement, arguments: StatementArguments(bind.values))
        }
        return rows
    }

    /// `CROSS JOIN` starts from the matches. Otherwise SQLite reads the field's whole index.
    private func counts(of path: FieldPath) throws -> [(value: Scalar, count: Int)] {
        guard let column = tables.column(of: path, in: "v") else { return [] }
        let table = tables.list(path.list).map { "\(tables.elements($0)) v ON v.doc" }
        var values = """
            SELECT hit.id, \(column.value) AS value
            FROM temp.hit CROSS JOIN \(table ?? "\(tables.rows) v ON v.id") = hit.id
            """
        var count = table == nil ? "count(*)" : "count(DISTINCT id)"
        if table == nil, let number = column.number, sql.own.statistics[path, .list] > 0 {
            values += """
                 UNION ALL SELECT hit.id, m.f FROM temp.hit CROSS JOIN \(tables.members) m
                ON m.doc = hit.id AND +m.field = \(number)
                """
            count = "count(DISTINCT id)"
        }
        // Booleans equal 0 and 1, but have another storage class.
        let type = sql.own.statistics[path, .boolean] > 0 ? ", typeof(value)" : ""
        let statement = try db.cachedStatement(
            sql: """
                SELECT value, \(count) FROM (\(values)) WHERE value IS NOT NULL
                GROUP BY value COLLATE BINARY\(type) ORDER BY 2 DESC, 1 LIMIT \(Query.facetValuesMax)
                """)
        return try Row.fetchAll(statement).map { (Scalar($0[0] as DatabaseValue), $0[1]) }
    }

    /// The verified record of a row that ends in key, site and entry; nil if it is gone.
    private func hit(in namespace: String, _ row: Row) throws -> QueryAnswer.Hit? {
        let key: String = try row.decode(atIndex: row.count - 3)
        let site: String = try row.decode(atIndex: row.count - 2)
        let entry: Int = try row.decode(atIndex: row.count - 1)
        guard
            let scope = try store.policies.current(of: namespace)?.scope(of: namespace, site: site),
            let state = try store.get(try RecordKey(key), in: scope),
            let version = state.listed.dropFirst(max(entry, 0)).first
        else { return nil }
        return QueryAnswer.Hit(scope: scope, state: state, version: version, entry: entry)
    }
}
