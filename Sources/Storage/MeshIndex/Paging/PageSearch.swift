// SPDX-License-Identifier: Apache-2.0

internal import MeshQuery
internal import MeshSQL

/// A result row. It ends in the key, the site, and the record's index among the key's records.
typealias IndexRow = [SQLValue]

extension SQLRow {
    var indexRow: IndexRow { (0..<count).map { self[$0].value } }
}

/// Finds the rows of one result page, plus one to detect a next page. Each row has the id and then
/// the columns of `SortOrder.terms`.
///
/// SQLite's statistics cannot tell a rare value from a common value. So this type tries up to three
/// plans, and abandons a plan that takes too many steps of SQLite's virtual machine:
/// 1. Find all matches and sort them. This is fast if few rows match.
/// 2. Scan an index in the sort order until the page is full. This is fast if many rows match.
/// 3. Repeat the first plan without a limit on steps.
struct PageSearch {
    /// A page is cheap up to this many steps for each row. A fitting index needs about 11.
    private static let cheapStepsPerRow = 30
    /// A scan continues while it finds a match in this many steps, which is about 150 rows.
    private static let scanStepsPerMatch = 1000
    /// A scan may fall behind that rate by this many matches.
    private static let scanSlackMatches = 4

    private let sql: QuerySQL
    private let order: SortOrder
    private let db: Database
    private let meter: StepMeter
    private var query: Query { sql.query }
    private var cheapSteps: Int {
        Self.cheapStepsPerRow * (max(query.limit, 20) + query.page.offset)
    }

    init(_ sql: QuerySQL, db: Database, meter: StepMeter) throws {
        if let cursor = sql.query.page.cursor, sql.isRanked || !cursor.fits(sql.query.orders) {
            throw QueryError("the page token belongs to a query with another sort order")
        }
        (self.sql, self.db, self.meter) = (sql, db, meter)
        order = try SortOrder(of: sql.query, sql.primary.tables)
    }

    /// Runs a query that has no join. Also returns the composite index that was used or missed.
    func run() throws -> ([IndexRow], IndexUse?) {
        guard query.text == nil, query.confinement == nil else {
            return (try plannedBySQLite(), nil)
        }
        let plan = PagePlan(query, order: order, sql: sql.primary)
        let compositeIndex: IndexKey? = plan.composite
        if let compositeIndex, try compositeIndex.exists(in: db) {
            return (try search(plan, plan.scan(of: compositeIndex)), .used(compositeIndex))
        }
        let start: Int = meter.steps
        let rows: [IndexRow] = try plan.baseScan.map { try search(plan, $0) } ?? plannedBySQLite()
        let excess: Int = meter.steps - start - cheapSteps
        guard let compositeIndex, excess > 0 else { return (rows, nil) }
        return (rows, .missed(compositeIndex, excessSteps: excess))
    }

    /// Leaves the choice of indexes to SQLite.
    ///
    /// - Parameter matches: `FROM … WHERE …`.
    func rows(from matches: String, _ bind: Bindings = Bindings()) throws -> [IndexRow] {
        try read(order.segments(from: query.page, bind)) { "\(matches) AND (\($0.condition))" }
    }

    private func search(_ plan: PagePlan, _ scan: PagePlan.Scan) throws -> [IndexRow] {
        func scanInOrder() throws -> [IndexRow] {
            let segments = order.segments(from: query.page, Bindings()).filter(plan.canMatch)
            return try read(segments) { plan.matches(in: &$0, of: scan) }
        }
        let scanBudget: Int = Self.scanStepsPerMatch * (Self.scanSlackMatches + query.page.offset)
        if plan.hasSeekableFilter(besides: scan) {
            if let few = try meter.attempt(budget: cheapSteps, findAllAndSort) { return few }
            return try meter.attempt(budget: scanBudget, scanInOrder) ?? findAllAndSort()
        }
        // A scan that must skip the rows of other sites can be slow, so it gets a budget.
        guard plan.testsSitePerRow(in: scan) else { return try scanInOrder() }
        return try meter.attempt(budget: scanBudget, scanInOrder) ?? plannedBySQLite()
    }

    private func plannedBySQLite() throws -> [IndexRow] {
        var bind = Bindings()
        let matches: String = sql.matches(bind: &bind)
        return try rows(from: matches, bind)
    }

    /// `IS TRUE` and `+` keep SQLite from choosing an index for the cursor or for the order.
    private func findAllAndSort() throws -> [IndexRow] {
        var bind = Bindings()
        let matches: String = sql.matches(bind: &bind)
        let all = SortOrder.union(of: order.segments(from: query.page, bind))
        return try read([all], termPrefix: "+") { "\(matches) AND (\($0.condition)) IS TRUE" }
    }

    private func read(
        _ segments: [SortOrder.Segment], termPrefix: String = "",
        matches: (inout SortOrder.Segment) -> String
    ) throws -> [IndexRow] {
        let columns: String = order.terms.map { "d.\($0.column)" }.joined(separator: ", ")
        var rows: [IndexRow] = []
        for var segment in segments where rows.count <= query.limit {
            let source: String = matches(&segment)
            // Omit constant terms, or SQLite would read all rows for each value of an `IN`.
            let varying = Array(order.terms.dropFirst(segment.constantCount)).withoutRepeats
            let terms =
                (sql.isRanked ? ["x.rank"] : []) + varying.map { "\(termPrefix)d.\($0.sql)" }
            let limit = segment.bind.add(.integer(Int64(query.limit + 1 - rows.count)))
            let offset = segment.bind.add(.integer(Int64(query.page.offset)))
            let statement = """
                SELECT d.id, \(columns) \(source)
                ORDER BY \(terms.joined(separator: ", ")) LIMIT \(limit) OFFSET \(offset)
                """
            try db.each(statement, list: segment.bind.values) { row in
                rows.append(row.indexRow)
                meter.extendBudget(by: Self.scanStepsPerMatch)
                return true
            }
        }
        return rows
    }
}
