// SPDX-License-Identifier: Apache-2.0

internal import MeshQuery

/// Plans how to read one page of a sorted query. It classifies each filter by how an index in the
/// sort order can apply it. Base indexes cover one field each; composite ones are built on demand.
struct PagePlan {
    /// SQLite seeks once for each combination of the values of the equality filters.
    private static let seeksMax = 512
    private static let equalitiesMax = 4

    private enum Role: Equatable {
        /// The filter fixes a column to a few values, so the column can precede the sort fields.
        case equality(String)
        /// The filter restricts the first sort field to a range that excludes null.
        case bound
        case other
    }

    /// An index that yields rows in the page's order, or at least by the first sort field.
    struct Scan {
        let index: String
        /// The leading columns of the index, which equality filters fix.
        var prefix: [String] = []
        var isComposite = false
    }

    private let sql: ConditionSQL
    private let order: SortOrder
    private var filters: [(condition: Condition, role: Role)] = []
    private var equalities: [String] = []

    init(_ query: Query, order: SortOrder, sql: ConditionSQL) {
        (self.sql, self.order) = (sql, order)
        // Put the deepest part first, so that nesting does not overflow SQLite's parser stack.
        var parts: [Condition] = query.condition.conjuncts.sorted { $0.depth > $1.depth }
        if case .one(let site) = query.sites, sql.tables.isPerSite {
            parts.append(.field(.site, .equals(.text(site))))
        }
        var seekCount = 1
        for part in parts {
            let role: Role = self.role(of: part, seekCount: &seekCount)
            if case .equality(let column) = role { equalities.append(column) }
            filters.append((part, role))
        }
        equalities.sort()
    }

    private func role(of condition: Condition, seekCount: inout Int) -> Role {
        if sql.nonNullColumn(condition) == order.terms[0].column { return .bound }
        // A field qualifies only if no record stores a list in it.
        guard case .field(let path, let test) = condition, sql.statistics[path, .list] == 0,
            let column = sql.tables.columnName(of: path), condition.isSeekable
        else { return .other }
        let kind = sql.tables.definition.kind(of: path) ?? .any
        let hasNull: Bool = test.operands.contains { Cell($0, as: kind).value == .null }
        let isFirst: Bool = column == order.terms.first?.column
        switch test {
        case .compares, .comparesDigits, .begins, .matches: return isFirst ? .bound : .other
        case .equals, .among:
            if isFirst, !hasNull { return .bound }
            if hasNull, test.operands.count > 1 { return .other }
        case .isNull, .isInvalid, .exists, .contains: break
        }
        let newSeekCount: Int = seekCount * max(1, test.operands.count)
        let fitsLimits: Bool =
            newSeekCount <= Self.seeksMax && equalities.count < Self.equalitiesMax
        guard fitsLimits, column != "key", !equalities.contains(column) else { return .other }
        seekCount = newSeekCount
        return .equality(column)
    }

    /// The composite index that fits the page; nil if a base index does.
    var composite: IndexKey? {
        baseScan(after: equalities) != nil
            ? nil : IndexKey(table: sql.tables.rows, terms: terms(after: equalities))
    }

    func scan(of composite: IndexKey) -> Scan {
        Scan(index: composite.name, prefix: equalities, isComposite: true)
    }

    /// The best scan of a base index. It may ignore the site, as most servers store only one.
    var baseScan: Scan? {
        baseScan(after: equalities) ?? baseScan(after: equalities.filter { $0 != "site" })
            ?? sql.tables.baseIndex(on: order.terms[0].column).map { Scan(index: $0) }
    }

    private func baseScan(after prefix: [String]) -> Scan? {
        let wanted: [SortOrder.Term] = terms(after: prefix)
        let first = SortOrder.Term(column: wanted[0].column)
        guard prefix.count <= 1, wanted == ([first] + SortOrder.tieBreakers).withoutRepeats else {
            return nil
        }
        return sql.tables.baseIndex(on: first.column).map { Scan(index: $0, prefix: prefix) }
    }

    private func terms(after prefix: [String]) -> [SortOrder.Term] {
        (prefix.map { SortOrder.Term(column: $0) } + order.terms).withoutRepeats
    }

    /// Whether another index could apply a filter, other than the site, that `scan` cannot.
    func hasSeekableFilter(besides scan: Scan) -> Bool {
        filters.contains { condition, role in
            switch role {
            case .equality(let column): column != "site" && !scan.prefix.contains(column)
            case .bound: false
            case .other: condition.isSeekable
            }
        }
    }

    func testsSitePerRow(in scan: Scan) -> Bool {
        equalities.contains("site") && !scan.prefix.contains("site")
    }

    func canMatch(_ segment: SortOrder.Segment) -> Bool {
        !segment.isNull || !filters.contains { $0.role == .bound }
    }

    /// Returns `FROM … WHERE …` for one segment (a range of consecutive rows) of a scan.
    func matches(in segment: inout SortOrder.Segment, of scan: Scan) -> String {
        var sql: ConditionSQL = self.sql
        sql.probesLists = true
        // The cursor's bound comes first, because SQLite seeks to the first of two similar bounds.
        var (tests, seeks): ([String], [String]) = ([], ["(\(segment.condition))"])
        for (condition, role) in filters {
            let isSeek: Bool =
                switch role {
                case .equality(let column): scan.prefix.contains(column)
                case .bound: segment.constantCount == 0  // The first sort field varies.
                case .other: false
                }
            let term: String = sql.sql(condition, bind: &segment.bind)
            // `IS TRUE` hides a term from SQLite's planner. An always-false term, "0", must be
            // hidden too. Otherwise the parser drops all other terms, including
            // `IndexKey.predicate`, without which SQLite cannot use a composite index.
            if isSeek, term != "0" { seeks.append(term) } else { tests.append("\(term) IS TRUE") }
        }
        if scan.isComposite { seeks.append("d.\(IndexKey.predicate)") }
        let terms: String = (tests + seeks).joined(separator: " AND ")
        return "FROM \(sql.tables.rows) d INDEXED BY \(scan.index) WHERE \(terms)"
    }
}

extension Condition {
    fileprivate var conjuncts: [Condition] {
        if case .all(let parts) = self { parts.flatMap(\.conjuncts) } else { [self] }
    }

    /// Whether an index may find the matches without reading every row.
    fileprivate var isSeekable: Bool {
        switch self {
        case .all(let parts): parts.contains(where: \.isSeekable)
        case .any(let parts): parts.allSatisfy(\.isSeekable)
        case .element(_, let part): part.isSeekable
        case .not, .field(_, .contains), .field(_, .exists(true)): false
        case .field(_, .matches(let pattern, let ignoresCase)):
            !ignoresCase && !"*%_".contains(pattern.first ?? "*")
        case .field: true
        }
    }
}
