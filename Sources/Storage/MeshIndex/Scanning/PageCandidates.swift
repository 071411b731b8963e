// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshQuery
internal import MeshReplication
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
    private let tables: IndexTables
    /// The query without its search and its count, which this type evaluates itself.
    private let query: Query
    private let search: SubstringSearch
    /// The position of `_written_ms` among the fields.
    private let writeTimeField: Int?

    private(set) var matchCount: Int = 0
    /// The key of the row after the page, once there is one.
    private(set) var lastKey: [UInt8]?

    /// - Parameter declared: The namespace's index, if any, which supplies field types and locale.
    /// - Parameter audience: Which sites replicate the namespace.
    init(for query: Query, declared: IndexDefinition?, audience: String) throws {
        let paths: Set<FieldPath> = Set(query.uses.map(\.path).filter { !$0.isBuiltIn })
        guard paths.count <= IndexDefinition.fieldsMax else {
            throw QueryError("a scan can use at most \(IndexDefinition.fieldsMax) fields")
        }
        let fields: [IndexDefinition.Field] = paths.map { path in
            .init(path, declared?.kind(of: path) ?? (path == .written ? .number : .any))
        }
        tables = IndexTables(
            number: 0, IndexDefinition(fields: fields, locale: declared?.locale), audience: audience
        )
        // `_written_ms` is the time of the write, unless the index declares a field of that name.
        writeTimeField =
            declared?.kind(of: .written) == nil
            ? tables.extractor.fields.firstIndex { $0.path == .written } : nil
        search = try SubstringSearch(query.text ?? "")
        var sqlQuery: Query = query
        (sqlQuery.text, sqlQuery.wantsTotal) = (nil, false)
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

    /// Counts the matches among further records, and keeps only the rows that the page may need.
    mutating func add(_ records: [(scope: Scope, state: KeyState)]) throws {
        let (count, key): (Int, [UInt8]?) = try database.write { db in
            let lastID = try db.integer("SELECT coalesce(max(id), 0) FROM \(tables.rows)")
            try insert(records, into: db)
            return try StepMeter.measure(db) { meter in
                try prune(db, countingAfter: Int64(lastID), meter: meter)
            }
        }
        (matchCount, lastKey) = (matchCount + count, key)
    }

    /// The page, with the records as they are now.
    func page(from store: StoreReader) throws -> ResultPage {
        try database.read { db in
            try StepMeter.measure(db) { meter in
                try QueryRun(query, tables, joined: nil, db: db, store: store).execute(meter)
            }
        }
    }

    private func insert(_ records: [(scope: Scope, state: KeyState)], into db: Database) throws {
        var writer = IndexWriter(tables, db)
        for (scope, state) in records {
            // In an append-only namespace, a key can have several records. Each gets a row.
            for (entry, version) in state.listed.enumerated()
            where try search.matches(key: state.key, body: version.record.body) {
                var extract: ExtractedFields = tables.extractor.extract(version.record.body)
                if let writeTimeField {
                    let time = Int64(clamping: version.record.stamp.milliseconds)
                    extract.fields[writeTimeField] = Cell(.integer(time), .plain)
                    extract.implicitListValues.removeAll { $0.field == writeTimeField }
                }
                try writer.add(extract, of: KeyName(scope: scope, key: state.key), entry: entry)
            }
        }
        try writer.finish()
    }

    /// Counts the new matches, and deletes the rows after the page. Their statistics remain, so
    /// that warnings cover them.
    private func prune(_ db: Database, countingAfter lastID: Int64, meter: StepMeter) throws
        -> (matches: Int, lastKey: [UInt8]?)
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
        let count: Int = try db.rows(countQuery, list: bind.values) { Int(clamping: $0.int(0)) }[0]

        try db.run("DELETE FROM kept")
        for row in rows { try db.run("INSERT INTO kept VALUES(?)", row[0]) }
        try db.run("DELETE FROM \(tables.rows) WHERE id NOT IN kept")
        // These tables hold the items of the deleted records' JSON lists.
        for table in [tables.members] + tables.extractor.lists.indices.map(tables.elements) {
            try db.run("DELETE FROM \(table) WHERE doc NOT IN kept")
        }
        // Each row ends with the three tie-breakers: key, site and entry.
        guard rows.count > throughPage.limit, case .text(let key)? = rows.last?.suffix(3).first
        else {
            return (count, nil)
        }
        return (count, key)
    }
}
