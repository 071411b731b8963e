// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshQuery
internal import MeshRules
internal import MeshSQL
internal import MeshStore

/// Builds the page of a query that is answered by scanning records instead of an index. The scan
/// adds records in batches, and only the best matches so far are kept.
///
/// The rows are kept in an in-memory database with the schema of an index. The same SQL filters and
/// sorts both, so a scan cannot disagree with an index about types, collation or page tokens.
struct PageCandidates: Sendable {
    static let bytesMax: Int = 16 << 20
    private static let pageBytes: Int = 4096

    private let database: DatabasePool
    private let plan: ScanPlan
    private var tables: IndexTables { plan.tables }
    /// The query without its search and its count, which the scan evaluates itself.
    private let query: Query

    /// The number of matches so far, which is valid only if the query wants a total.
    private(set) var matchCount: Int = 0
    /// The log entries read so far that have the key of an earlier one, whether or not they match.
    private(set) var duplicateCount: Int = 0
    /// The row after the page, once there is one.
    private(set) var end: SortKey?

    init(for query: Query, plan: ScanPlan) throws {
        self.plan = plan
        var sqlQuery: Query = query
        sqlQuery.text = nil
        sqlQuery.wantsTotal = false
        // These tables and their statistics never see a key outside the prefix.
        sqlQuery.confinement = nil
        self.query = sqlQuery
        database = try Self.open()
        try database.write(tables.create)
    }

    private static func open() throws -> DatabasePool {
        let options = Database.Options { db in
            Collation.install(in: db.handle)
            try SQLFunctions.install(in: db)
            try db.execute(
                sql: """
                    PRAGMA page_size = \(pageBytes); PRAGMA max_page_count = \(bytesMax / pageBytes);
                    PRAGMA temp_store = MEMORY; CREATE TABLE kept(id INTEGER PRIMARY KEY)
                    """)
        }
        return try DatabasePool(path: Database.inMemory, options: options)
    }

    func newBatch() -> ScanBatch { ScanBatch(plan, end: end) }

    /// Counts the matches among further records, and keeps only the rows that the page may need.
    mutating func add(_ scanned: consuming ScanBatch, within budget: WorkBudget) throws {
        var batch: ScanBatch = scanned
        // If the records arrive from worst to best, the best few rule out the others.
        try insert(batch.takeBest(query.page.offset + query.limit + 2), within: budget)
        batch.narrow(to: end)
        try insert(batch.rows, within: budget)
        matchCount += batch.omittedCount
        duplicateCount += batch.duplicateCount
        if batch.omittedFields.isEmpty { return }
        try database.write { db in
            var writer = IndexWriter(tables, db)
            for fields in batch.omittedFields { writer.count(fields) }
            try writer.finish()
        }
    }

    /// The page, with the records as they are now.
    func page(from store: StoreReader, within budget: WorkBudget) throws -> ResultPage {
        try database.read { db in
            try StepMeter.measure(db, within: budget) { meter in
                try QueryRun(query, tables, joined: nil, db: db, store: store).execute(meter)
            }
        }
    }

    private mutating func insert(_ rows: [ScanBatch.Row], within budget: WorkBudget) throws {
        if rows.isEmpty { return }
        let pruned: (matches: Int, end: SortKey?) = try database.write { db in
            let lastID = try db.integer("SELECT coalesce(max(id), 0) FROM \(tables.rows)")
            var writer = IndexWriter(tables, db)
            for row in rows {
                let name = KeyName(scope: row.scope, key: try RecordKey(validating: row.order.key))
                let fields: ExtractedFields =
                    row.fields
                    ?? tables.extractor.extract([], writtenMs: row.writtenMs, writer: nil)
                try writer.add(fields, of: name, entry: row.entry)
            }
            try writer.finish()
            return try StepMeter.measure(db, within: budget) { meter in
                try prune(db, countingAfter: Int64(lastID), meter: meter)
            }
        }
        matchCount += pruned.matches
        end = pruned.end
    }

    /// Counts the new matches, and deletes the rows after the page. Their statistics remain, so
    /// that warnings cover them.
    private func prune(_ db: Database, countingAfter lastID: Int64, meter: StepMeter) throws
        -> (matches: Int, end: SortKey?)
    {
        var throughPage: Query = query
        (throughPage.limit, throughPage.page.offset) = (query.page.offset + query.limit, 0)
        let primary = ConditionSQL(
            tables: tables, statistics: try tables.statistics(of: query.namespace, db), row: "d")
        let sql = try QuerySQL(throughPage, primary: primary, joined: nil)
        var bind = Bindings()
        let fromClause: String = sql.matches(bind: &bind)
        let rows: [IndexRow] = try PageSearch(sql, db: db, meter: meter).rows(
            from: fromClause, bind)
        let countQuery = "SELECT count(*) \(fromClause) AND d.id > \(bind.add(.integer(lastID)))"
        let count = Int(try db.rows(countQuery, list: bind.values) { $0.only.int }[0])

        try db.run("DELETE FROM kept")
        for row in rows { try db.run("INSERT INTO kept VALUES(?)", row[0]) }
        try db.run("DELETE FROM \(tables.rows) WHERE id NOT IN kept")
        // These tables hold the items of the deleted records' JSON lists.
        for table in [tables.members] + tables.extractor.lists.indices.map(tables.elements) {
            try db.run("DELETE FROM \(table) WHERE doc NOT IN kept")
        }
        guard rows.count > throughPage.limit, let last: IndexRow = rows.last else {
            return (count, nil)
        }
        return (count, SortKey(row: last.dropFirst().map { Scalar($0) }))
    }
}
