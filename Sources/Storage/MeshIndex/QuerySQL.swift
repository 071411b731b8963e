// SPDX-License-Identifier: Apache-2.0

internal import MeshQuery

/// The SQL that finds the matches of a query: `d` is a record's row, `x` its text, `e` an element
/// of one of its lists, and `s` a joined record.
struct QuerySQL {
    let query: Query
    let primary: ConditionSQL
    private let joined: ConditionSQL?
    private let search: TextSearch?
    private var condition: Condition
    /// If the join's key comes from a list element, the condition that the same element must meet.
    private var element = Condition.matchAll

    init(_ query: Query, primary: ConditionSQL, joined: ConditionSQL?) throws {
        (self.query, self.primary, self.joined, condition) = (
            query, primary, joined, query.condition
        )
        search = try query.text.map { try TextSearch($0, primary.tables.definition.tokenizer) }
        guard let list = query.join?.key.path.list else { return }
        var parts = if case .all(let all) = condition { all } else { [condition] }
        for (index, part) in parts.enumerated() {
            guard case .element(list, let inner) = part else { continue }
            parts.remove(at: index)
            (condition, element) = (.all(parts), inner)
            break
        }
    }

    /// Whether the best match comes first.
    var isRanked: Bool { query.orders.isEmpty && search?.expression != nil }

    /// `FROM … WHERE …`. With a join, a record appears once for each record that is joined to it.
    func matches(bind: inout Bindings) -> String {
        var (sources, terms) = (["\(primary.tables.rows) d"], [primary.sql(condition, bind: &bind)])
        if let search {
            sources.append("\(primary.tables.texts) x ON x.rowid = d.id")
            terms += self.terms(of: search, bind: &bind)
        } else if query.confinement != nil, let index = primary.tables.baseIndex(on: "key") {
            // With any other index, the work would grow with the records of other clients.
            sources[0] += " INDEXED BY \(index)"
        }
        if case .one(let site) = query.sites, primary.tables.isPerSite {
            terms.append("d.site = \(bind.add(.text(site)))")
        }
        addJoin(to: &sources, terms: &terms, bind: &bind)
        return
            "FROM \(sources.joined(separator: " JOIN ")) WHERE \(terms.joined(separator: " AND "))"
    }

    /// Selects the records that are joined to the row whose id is the last argument.
    func joinedRecords(bind: inout Bindings) -> String {
        var (sources, terms) = (["\(primary.tables.rows) d"], [String]())
        addJoin(to: &sources, terms: &terms, bind: &bind)
        terms.append("d.id = ?\(bind.values.count + 1)")
        return """
            SELECT DISTINCT s.key, s.site, s.entry FROM \(sources.joined(separator: " CROSS JOIN "))
            WHERE \(terms.joined(separator: " AND "))
            """
    }

    private func terms(of search: TextSearch, bind: inout Bindings) -> [String] {
        var terms = search.fragments.map { fragment in
            let placeholder = bind.add(.text(fragment))
            let tests = primary.tables.textColumns.map { "instr(x.\($0), \(placeholder))" }
            return "(\(tests.joined(separator: " OR ")))"
        }
        if let expression = search.expression {
            terms.append("\(primary.tables.texts) MATCH \(bind.add(.text(expression)))")
        }
        return terms.isEmpty ? ["0"] : terms
    }

    /// Plain joins, so that SQLite can begin with whichever table has the fewest matches.
    private func addJoin(to sources: inout [String], terms: inout [String], bind: inout Bindings) {
        guard let join = query.join, let joined else { return }
        let path = join.key.path
        if let list = primary.tables.listIndex(path.list) {
            sources.append("\(primary.tables.elements(list)) e ON e.doc = d.id")
            terms.append(primary.sql(element, list: path.list, bind: &bind))
        }
        let column = primary.tables.column(of: path, in: path.list == nil ? "d" : "e")
        var key = "CAST(\(column?.value ?? "NULL") AS TEXT)"
        if !join.key.prefix.isEmpty { key = "\(bind.add(.text(join.key.prefix))) || \(key)" }
        if !join.key.suffix.isEmpty { key = "\(key) || \(bind.add(.text(join.key.suffix)))" }
        sources.append("\(joined.tables.rows) s ON s.key = \(key)")
        if joined.tables.isPerSite {
            switch query.sites {
            case .one(let site): terms.append("s.site = \(bind.add(.text(site)))")
            case .all: if primary.tables.isPerSite { terms.append("s.site = d.site") }
            }
        }
        terms.append(joined.sql(join.condition, bind: &bind))
    }
}
