// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import GRDB
internal import MeshQuery

/// Puts conditions into SQL. What a question holds goes in as arguments, never as words.
struct QuerySQL {
    private(set) var arguments: [DatabaseValue] = []

    /// The records that are found: `FROM … WHERE …`, with `d` for the row of each, and `x` for its
    /// text. With a join a record stands there once for each that belongs to it.
    mutating func hits(_ query: Query, _ tables: IndexTables, joined: IndexTables?) -> String {
        var (sources, parts) = (["\(tables.rows) d"], [String]())
        if let text = query.text {
            sources.append("\(tables.texts) x ON x.rowid = d.id")
            parts.append(
                "\(tables.texts) MATCH \(bind(Self.search(text, tables).databaseValue))")
        }
        if case .one(let site) = query.sites {
            parts.append("d.site IN ('', \(bind(site.databaseValue)))")
        }
        let (condition, link) = Self.split(query, tables, joined: joined)
        parts.append(sql(condition, tables))
        if let link {
            // Tables side by side: SQLite begins with the one in which fewest are left.
            if let path = link.join.key.path.list, let list = tables.list(path) {
                sources.append("\(tables.elements(list)) e ON e.doc = d.id")
                parts.append(sql(link.element, tables, list: list))
            }
            let other = other(link, query, tables: tables)
            sources.append("\(link.tables.rows) s ON \(other.place)")
            parts.append(other.condition)
        }
        return
            "FROM \(sources.joined(separator: " JOIN ")) WHERE \(parts.joined(separator: " AND "))"
    }

    /// What is looked for in a text. What is a quote to SQLite is one, whatever accent follows it.
    static func words(of text: String) -> [String] {
        text.unicodeScalars.split { $0.properties.isWhitespace || $0 == "\"" || $0 == "\0" }
            .map { String($0) }
    }

    /// Words as they were typed: each begins one that is there.
    private static func search(_ text: String, _ tables: IndexTables) -> String {
        let words = words(of: text)
        guard tables.definition.parts == .words else {
            return "\"\(words.joined(separator: " "))\""
        }
        return words.map { "\"\($0)\"*" }.joined(separator: " ")
    }

    // MARK: Joins

    /// A condition on another record, and on the element of a list that names it.
    struct Link {
        let join: Query.Join
        let tables: IndexTables
        /// What the same element has to be.
        let element: Condition
    }

    /// Takes out what the selector says of the elements by which other records are found: both have
    /// to hold of one element.
    static func split(
        _ query: Query, _ tables: IndexTables, joined: IndexTables?
    ) -> (rest: Condition, link: Link?) {
        guard let join = query.join, let joined else { return (query.condition, nil) }
        var parts: [Condition] = [query.condition]
        if case .all(let all) = query.condition { parts = all }
        let place = parts.firstIndex { part in
            if case .element(let list, _) = part { list == join.key.path.list } else { false }
        }
        var element = Condition.nothing
        if let place, case .element(_, let inner) = parts.remove(at: place) { element = inner }
        return (.all(parts), Link(join: join, tables: joined, element: element))
    }

    /// The records that another names, as `s`: where they stand, and what they have to be.
    private mutating func other(
        _ link: Link, _ query: Query, tables: IndexTables
    ) -> (place: String, condition: String) {
        let template = link.join.key
        let element = template.path.list.flatMap { tables.list($0) }
            .flatMap { tables.column(of: template.path, in: $0) }
        let column = element.map { "e.\($0)" } ?? "d.\(tables.column(of: template.path) ?? "key")"
        var key = "CAST(\(column) AS TEXT)"
        if !template.head.isEmpty { key = "\(bind(template.head.databaseValue)) || \(key)" }
        if !template.tail.isEmpty { key = "\(key) || \(bind(template.tail.databaseValue))" }
        var place = "s.key = \(key)"
        switch query.sites {
        case .one(let site): place += " AND s.site IN ('', \(bind(site.databaseValue)))"
        // What one shop has belongs to no other's.
        case .all: place += " AND (s.site = '' OR d.site = '' OR s.site = d.site)"
        }
        return (place, sql(link.join.condition, link.tables, row: "s"))
    }

    /// The keys and sites of the other records that belong to a row.
    mutating func joined(
        to row: Int64, _ link: Link, _ query: Query, tables: IndexTables
    ) -> String {
        var (source, parts) = ("\(tables.rows) d", ["d.id = \(bind(row.databaseValue))"])
        if let path = link.join.key.path.list, let list = tables.list(path) {
            source += " JOIN \(tables.elements(list)) e ON e.doc = d.id"
            parts.append(sql(link.element, tables, list: list))
        }
        let other = other(link, query, tables: tables)
        source += " JOIN \(link.tables.rows) s ON \(other.place)"
        parts.append(other.condition)
        return
            "SELECT DISTINCT s.key, s.site FROM \(source) WHERE \(parts.joined(separator: " AND "))"
    }

    // MARK: Conditions

    private mutating func bind(_ value: DatabaseValue) -> String {
        arguments.append(value)
        return "?\(arguments.count)"
    }

    private mutating func sql(
        _ condition: Condition, _ tables: IndexTables, list: Int? = nil, row: String = "d"
    ) -> String {
        switch condition {
        case .all(let parts):
            return joined(parts, "AND", empty: "1", tables: tables, list: list, row: row)
        case .any(let parts):
            return joined(parts, "OR", empty: "0", tables: tables, list: list, row: row)
        case .not(let part): return "((\(sql(part, tables, list: list, row: row))) IS NOT TRUE)"
        case .field(let path, let test):
            if let list {
                return tables.column(of: path, in: list).map { sql(test, "e.\($0)") } ?? "0"
            }
            guard let names = path.list else {
                return tables.column(of: path).map { sql(test, "\(row).\($0)") } ?? "0"
            }
            return sql(.element(names, .field(path.inElement, test)), tables, row: row)
        case .element(let names, let part):
            guard let list = tables.list(names) else { return "0" }
            let inner = sql(part, tables, list: list)
            return "\(row).id IN (SELECT e.doc FROM \(tables.elements(list)) e WHERE \(inner))"
        }
    }

    private mutating func joined(
        _ parts: [Condition], _ word: String, empty: String, tables: IndexTables, list: Int?,
        row: String
    ) -> String {
        if parts.isEmpty { return empty }
        var all: [String] = []
        for part in parts { all.append(sql(part, tables, list: list, row: row)) }
        return "(\(all.joined(separator: " \(word) ")))"
    }

    private mutating func sql(_ test: Test, _ column: String) -> String {
        switch test {
        case .equals(.null): return "\(column) IS NULL"
        case .equals(let value): return "\(column) = \(bind(value.stored))"
        case .compares(let order, let value): return compare(column, order, value: value)
        case .among(let values):
            var places: [String] = []
            for value in values where value != .null { places.append(bind(value.stored)) }
            let some = "\(column) IN (\(places.joined(separator: ", ")))"
            return values.contains(.null) ? "(\(some) OR \(column) IS NULL)" : some
        case .begins(let text):
            let end = bind((text + "\u{10FFFF}").databaseValue)
            return "(\(column) >= \(bind(text.databaseValue)) AND \(column) < \(end))"
        case .matches(let pattern, let ignoresCase):
            guard ignoresCase else {
                let glob = pattern.replacing("[", with: "[[]").replacing("?", with: "[?]")
                return "\(column) GLOB \(bind(glob.databaseValue))"
            }
            let like = ["\\", "%", "_"].reduce(pattern) { $0.replacing($1, with: "\\\($1)") }
                .replacing("*", with: "%")
            return "\(column) LIKE \(bind(like.databaseValue)) ESCAPE '\\'"
        case .contains(let pattern):
            return "\(PatternFunction.name)(\(bind(pattern.text.databaseValue)), \(column))"
        case .exists(let isThere): return "\(column) IS \(isThere ? "NOT " : "")NULL"
        }
    }

    /// Values of one kind lie beside each other; those of another are not to be found with them.
    private mutating func compare(
        _ column: String, _ order: Test.Order, value: Scalar
    ) -> String {
        let (lowest, end): (String?, String)
        switch value {
        case .number: (lowest, end) = (nil, "''")
        case .text: (lowest, end) = ("''", "x''")
        case .null, .bool: return "0"
        }
        let place = bind(value.stored)
        switch order {
        case .less, .atMost:
            let sign = order == .less ? "<" : "<="
            return "(\(column) \(sign) \(place)" + (lowest.map { " AND \(column) >= \($0)" } ?? "")
                + ")"
        case .more, .atLeast:
            return "(\(column) \(order == .more ? ">" : ">=") \(place) AND \(column) < \(end))"
        }
    }
}
