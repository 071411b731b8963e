// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshQuery
internal import MeshReplication
package import MeshRules
internal import MeshSQL
internal import MeshStore

package struct ResultPage: Sendable {
    /// The current state of a matching record.
    package struct Hit: Sendable {
        package let scope: Scope
        package let state: KeyState
        /// The matching record. In an append-only namespace, one key can have several.
        package let version: StoredVersion
        /// The index of `version` among the key's records.
        package let entry: Int
    }

    /// The records in order, each with those that were joined to it.
    package var hits: [(hit: Hit, joined: [Hit])] = []
    /// The joined keys according to the index, including those of records that were just deleted.
    package var joinedKeys: Set<String> = []
    package var total: Int?
    /// How many records have each value of a field, the most frequent first.
    package var facets: [(path: FieldPath, counts: [(value: Scalar, count: Int)])] = []
    /// Where the next page begins; nil after the last.
    package var next: PageToken?
    /// The same position as a row offset, which stays valid while a live query updates this page.
    package var nextByOffset: PageToken?
    package var warnings: [FieldWarning] = []
    /// The instructions that SQLite ran in the index, to within ten for each statement.
    package var steps = 0
    /// How many records a scan has read, and its token if the result is still provisional.
    package var scan: (read: Int, resume: String?)?
    var indexUse: IndexUse?

    mutating func warn(ofDuplicates count: Int, in namespace: String) {
        if let warning = FieldWarning(duplicates: count, in: namespace) { warnings.append(warning) }
    }
}

/// Finds a query's matches in the SQLite index, and then loads the records from the store. In the
/// SQL, `d` is a row of the queried namespace, `s` is a row of the joined namespace, and `x` is a
/// match.
struct QueryRun {
    private typealias RecordLocation = (name: KeyName, entry: Int)

    /// The most joined records that are shown with one record.
    private static let joinedMax = 50
    /// A page ends once its values exceed this.
    private static let bytesMax = 4 << 20
    /// A facet sorts its values in memory, so with more matches it walks an index if it can.
    private static let sortedMatchesMax: Int = 100_000

    private let sql: QuerySQL
    private let warnings: [FieldWarning]
    private let db: Database
    private let store: StoreReader
    private var query: Query { sql.query }
    private var tables: IndexTables { sql.primary.tables }

    init(
        _ query: Query, _ tables: IndexTables, joined: IndexTables?, db: Database,
        store: StoreReader
    ) throws {
        (self.db, self.store) = (db, store)
        let primary = ConditionSQL(
            tables: tables, statistics: try tables.statistics(of: query.namespace, db), row: "d",
            probesLists: query.confinement != nil)
        var joinedSide: ConditionSQL?
        var warnings = primary.statistics.warnings(for: query.uses)
        if let join = query.join, let joined {
            let statistics = try joined.statistics(of: join.namespace, db)
            joinedSide = ConditionSQL(tables: joined, statistics: statistics, row: "s")
            warnings += statistics.warnings(for: join.condition.uses)
        }
        // A warning's count covers all records of the index.
        self.warnings = query.confinement == nil ? warnings : warnings.filter { $0.count == nil }
        sql = try QuerySQL(query, primary: primary, joined: joinedSide)
    }

    func execute(_ meter: StepMeter) throws -> ResultPage {
        var result = ResultPage(warnings: warnings)
        let search = try PageSearch(sql, db: db, meter: meter)
        let rows: [IndexRow]
        if query.wantsTotal || !query.facets.isEmpty || query.join != nil {
            let total: Int = try storeMatches()
            result.total = total
            if query.wantsTotal || !query.facets.isEmpty {
                let count: Int = try tables.duplicateCount(among: "temp.hit", db)
                result.warn(ofDuplicates: count, in: query.namespace)
            }
            result.facets = try query.facets.map { ($0, try facetCounts(of: $0, matches: total)) }
            rows = try search.rows(
                from: "FROM temp.hit x CROSS JOIN \(tables.rows) d WHERE d.id = x.id")
            // Unlike deleting the matches, this frees their memory.
            try db.run("ROLLBACK TO matches")
        } else {
            (rows, result.indexUse) = try search.run()
        }
        let rowsUsed: Int = try meter.budget.exempting {
            try load(rows.prefix(query.limit), into: &result)
        }
        result.steps = meter.steps
        guard rows.count > rowsUsed else { return result }
        let byOffset = PageToken(after: query.page.cursor, offset: query.page.offset + rowsUsed)
        result.nextByOffset = byOffset
        result.next = token(after: rows[rowsUsed - 1]) ?? byOffset
        return result
    }

    /// Returns nil if the cursor is too long for a URL. Results that are ordered by search rank get
    /// no cursor either, because writes change the ranks.
    private func token(after row: IndexRow) -> PageToken? {
        guard !sql.isRanked else { return nil }
        let values: [Scalar] = row.dropFirst().map { Scalar($0) }
        let token = PageToken(after: .init(query.orders, values: values))
        return token.description.utf8.count <= PageToken.bytesMax ? token : nil
    }

    /// Stores the matches in a temporary table for counting and sorting, and returns their number.
    private func storeMatches() throws -> Int {
        if try db.integer("SELECT 1 FROM temp.sqlite_master WHERE name = 'hit'") == 0 {
            // Without statistics, SQLite assumes a million matches. It then reads all records into
            // a Bloom filter before each join with them.
            try db.execute(
                sql: """
                    CREATE TEMP TABLE hit(id INTEGER PRIMARY KEY, rank);
                    INSERT INTO temp.hit VALUES(0, 0);
                    ANALYZE temp.hit;
                    DELETE FROM temp.hit
                    """)
        }
        try db.run("SAVEPOINT matches")
        var bind = Bindings()
        let (fromClause, rank) = (sql.matches(bind: &bind), sql.isRanked ? "x.rank" : "0")
        try db.run(
            "INSERT OR IGNORE INTO temp.hit SELECT d.id, \(rank) \(fromClause)", list: bind.values)
        return db.changesCount
    }

    private func facetCounts(of path: FieldPath, matches: Int) throws -> [(
        value: Scalar, count: Int
    )] {
        guard let column = tables.column(of: path, in: "v") else { return [] }
        // A walk also saves the sorting if every row matches.
        let lastID: Int = try db.integer("SELECT coalesce(max(id), 0) FROM \(tables.rows)")
        let walk: String? =
            matches >= min(lastID, Self.sortedMatchesMax) ? groupsByIndex(of: path) : nil
        let groups: String = walk ?? groupsBySorting(of: path, column)
        return try db.rows("\(groups) ORDER BY 2 DESC, 1 LIMIT \(Query.facetValuesMax)") {
            (Scalar($0["value"].value), Int(clamping: $0["count"].int))
        }
    }

    /// Counts a facet's values in constant memory; nil if they are not all in one index.
    private func groupsByIndex(of path: FieldPath) -> String? {
        let statistics: FieldStatistics = sql.primary.statistics
        guard statistics[path, .list] == 0, let column: String = tables.columnName(of: path),
            let index: String = tables.baseIndex(on: column)
        else { return nil }
        // Booleans equal 0 and 1, so they need a pass of their own.
        let types: [String] =
            statistics[path, .boolean] > 0
            ? ["NOT IN ('real', 'null')", "= 'real'"] : ["!= 'null'"]
        return types.map { type in
            """
            SELECT v.\(column) AS value, count(*) AS count FROM \(tables.rows) v INDEXED BY \(index)
            WHERE typeof(v.\(column)) \(type) AND +v.id IN (SELECT id FROM temp.hit) GROUP BY 1
            """
        }.joined(separator: " UNION ALL ")
    }

    /// `CROSS JOIN` keeps SQLite from reading the field's whole index.
    private func groupsBySorting(of path: FieldPath, _ column: IndexTables.Column) -> String {
        let elementJoin = tables.listIndex(path.list).map { "\(tables.elements($0)) v ON v.doc" }
        var values = """
            SELECT hit.id, \(column.value) AS value
            FROM temp.hit CROSS JOIN \(elementJoin ?? "\(tables.rows) v ON v.id") = hit.id
            """
        var count = elementJoin == nil ? "count(*)" : "count(DISTINCT id)"
        // Where a record has a list in a plain field, count the list's items (`m.f`) too.
        if elementJoin == nil, let number = column.number, sql.primary.statistics[path, .list] > 0 {
            values += """
                 UNION ALL SELECT hit.id, m.f FROM temp.hit CROSS JOIN \(tables.members) m
                ON m.doc = hit.id AND +m.field = \(number)
                """
            count = "count(DISTINCT id)"
        }
        // Booleans equal 0 and 1, but have another storage class.
        let type = sql.primary.statistics[path, .boolean] > 0 ? ", typeof(value)" : ""
        return """
            SELECT value, \(count) AS count FROM (\(values)) WHERE value IS NOT NULL
            GROUP BY value COLLATE BINARY\(type)
            """
    }

    /// Adds the verified records of the rows, except those that are gone.
    ///
    /// - Returns: how many of the rows fit into the page.
    private func load(_ rows: ArraySlice<IndexRow>, into result: inout ResultPage) throws -> Int {
        let groups = Array(zip(try locations(of: rows, in: query.namespace), try joined(to: rows)))
        var names: [KeyName] = []
        for case (let primary?, let joinedLocations) in groups {
            names += [primary.name] + joinedLocations.map(\.name)
        }
        var batch = KeyBatch(names, in: store)
        func hit(at location: RecordLocation) throws -> ResultPage.Hit? {
            guard let state: KeyState = try batch.next(),
                let version = state.listed.dropFirst(max(location.entry, 0)).first
            else { return nil }
            return .init(
                scope: location.name.scope, state: state, version: version, entry: location.entry)
        }
        var (bytes, rowsUsed) = (0, 0)
        for (primary, joinedLocations) in groups where bytes <= Self.bytesMax {
            rowsUsed += 1
            result.joinedKeys.formUnion(joinedLocations.map { "\($0.name.key)" })
            guard let primary else { continue }
            let (primaryHit, joined) = (try hit(at: primary), try joinedLocations.compactMap(hit))
            guard let primaryHit else { continue }
            bytes += joined.reduce(primaryHit.version.record.body.count) {
                $0 + $1.version.record.body.count
            }
            result.hits.append((primaryHit, joined))
        }
        return rowsUsed
    }

    private func joined(to rows: ArraySlice<IndexRow>) throws -> [[RecordLocation]] {
        guard let namespace = query.join?.namespace else { return rows.map { _ in [] } }
        var bind = Bindings()
        let statement: String = sql.joinedRecords(bind: &bind) + " LIMIT \(Self.joinedMax)"
        return try rows.map { row in
            let joinedRows = try db.rows(statement, list: bind.values + [row[0]]) { $0.indexRow }
            return try locations(of: joinedRows[...], in: namespace).compactMap { $0 }
        }
    }

    private func locations(of rows: ArraySlice<IndexRow>, in namespace: String) throws
        -> [RecordLocation?]
    {
        let policy = try store.policies.current(of: namespace)
        return try rows.map { row in
            // The last three columns are the key, the site and the entry number.
            guard case .text(let key) = row[row.count - 3],
                case .int(let entry) = row[row.count - 1]
            else { throw CorruptIndexRow() }
            let site: String = Scalar(row[row.count - 2]).plainText
            guard let scope = policy?.scope(of: namespace, site: site) else { return nil }
            return (
                KeyName(scope: scope, key: try RecordKey(validating: key)), Int(clamping: entry)
            )
        }
    }
}

/// A column of the index holds a value of the wrong type.
struct CorruptIndexRow: Error {}
