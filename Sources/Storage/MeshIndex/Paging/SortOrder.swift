// SPDX-License-Identifier: Apache-2.0

internal import MeshQuery

/// The order of a result: its sort fields, then whatever makes each row unique.
struct SortOrder {
    /// A column of `IndexTables.rows`, and its direction.
    struct Term: Hashable, Sendable {
        let column: String
        var descends = false

        var sql: String { descends ? "\(column) DESC" : column }
    }

    /// Consecutive rows in this order.
    struct Segment {
        var condition = "1"
        var bind: Bindings
        /// How many of the leading sort fields have one value throughout.
        var constantCount = 0
        /// Whether the first sort field is null throughout.
        var isNull = false
    }

    static let tieBreakers: [Term] = ["key", "site", "entry"].map { Term(column: $0) }

    private let fields: [Term]

    init(of query: Query, _ tables: IndexTables) throws {
        fields = try query.orders.map { order in
            // The definition may have been replaced since the query was checked.
            guard let column = tables.columnName(of: order.path) else {
                throw IndexIncomplete(namespace: query.namespace, count: 0)
            }
            return Term(column: column, descends: order.descends)
        }
    }

    /// The columns whose values make a cursor. A column may occur twice.
    var terms: [Term] { fields + Self.tieBreakers }

    /// Splits the rows after a page's cursor into segments that each take a single index seek.
    ///
    /// Null sorts first, and so comes last in descending order.
    func segments(from page: PageToken, _ bind: Bindings) -> [Segment] {
        guard let cursor = page.cursor else { return [Segment(bind: bind)] }
        // After a cursor (x, y) on the fields a and b come the segments `a = x AND b > y` and then
        // `a > x`. They are built in reverse order, while `tie` accumulates the equalities.
        var (all, tie) = ([Segment](), Segment(condition: "", bind: bind))
        func add(_ test: String, isNullTest: Bool = false) {
            var segment: Segment = tie
            segment.condition += test
            if isNullTest {
                segment.isNull = tie.isNull || tie.constantCount == 0
                segment.constantCount += 1
            }
            all.append(segment)
        }
        for (field, value) in zip(fields, cursor.values) {
            let column = "d.\(field.column)"
            if value == .null {
                if !field.descends { add("\(column) IS NOT NULL") }
                tie.condition += "\(column) IS NULL AND "
                tie.isNull = tie.isNull || tie.constantCount == 0
            } else {
                if field.descends { add("\(column) IS NULL", isNullTest: true) }
                let placeholder: String = tie.bind.add(value)
                add("\(column) \(field.descends ? "<" : ">") \(placeholder)")
                tie.condition += "\(column) = \(placeholder) AND "
            }
            tie.constantCount += 1
        }
        let placeholders = cursor.values.suffix(Self.tieBreakers.count).map { tie.bind.add($0) }
            .joined(separator: ", ")
        add("(d.key, d.site, d.entry) > (\(placeholders))")
        // An offset counts across all segments.
        return page.offset > 0 ? [Self.union(of: all.reversed())] : all.reversed()
    }

    /// Joins segments with `OR`. The bindings of the first must include those of the others.
    static func union(of segments: [Segment]) -> Segment {
        Segment(
            condition: segments.map { "(\($0.condition))" }.joined(separator: " OR "),
            bind: segments.first?.bind ?? Bindings())
    }
}

extension [SortOrder.Term] {
    /// Omits repeated columns, which cannot change the order.
    var withoutRepeats: Self {
        reduce(into: []) { kept, term in
            if !kept.contains(where: { $0.column == term.column }) { kept.append(term) }
        }
    }
}
