// SPDX-License-Identifier: Apache-2.0

/// An inverted index of live queries, which finds those that a write in one namespace may affect.
///
/// A query is registered under a set of terms (values or prefixes) such that every matching row has
/// at least one. If several sets qualify, the one shared with the fewest queries is used. A query
/// without such a set is a candidate for every write.
package struct QueryDirectory: Sendable {
    private enum TermKey: Hashable {
        case value(FieldPath, Scalar)
        case text(FieldPath)
        /// A count behind one of the query's warnings, such as how many prices are stored as text.
        case count(ShapeCount)
        /// Full-text relevance, which any change of searched text can alter.
        case ranks
    }

    private struct Term: Hashable {
        let termKey: TermKey
        var prefix: [UInt8] = []
    }

    private static let termsMax: Int = 256
    /// Every record's key starts with the empty prefix.
    private static let everyRow = Term(termKey: .text(.key))
    /// An operand is registered as each type, so the directory is valid under any index definition.
    private static let kinds: [IndexDefinition.Kind] = [.any, .number, .text, .boolean]

    private let namespace: String
    private var tables: [TermKey: PrefixTable] = [:]
    private var termsByQuery: [Int: Set<Term>] = [:]

    package init(of namespace: String) { self.namespace = namespace }

    package var isEmpty: Bool { termsByQuery.isEmpty }
    package var all: [Int] { Array(termsByQuery.keys) }

    package mutating func insert(_ id: Int, _ footprint: QueryFootprint) {
        let query: Query = footprint.query
        var terms = Set(
            (footprint.warningCounts[namespace] ?? []).map { Term(termKey: .count($0)) })
        var conditions: [Condition] = []
        if query.namespace == namespace {
            conditions.append(query.condition)
            if footprint.isRanked { terms.insert(Term(termKey: .ranks)) }
        }
        if let join = query.join, join.namespace == namespace {
            conditions.append(.all([join.condition, .field(.key, .begins(join.key.prefix))]))
        }
        let byFields: Set<Term>? = coveringTerms(.any(conditions), in: nil)
        var chosen: Set<Term> = byFields ?? [Self.everyRow]
        // A query of one site can be registered under that site instead, if fewer queries share
        // that term. It also sees the rows that belong to no site.
        if case .one(let site) = query.sites {
            let siteRows = Term(termKey: .value(.site, .text(site)))
            let sitelessRows = Term(termKey: .value(.site, .text("")))
            if byFields == nil || queryCount(of: [siteRows]) < queryCount(of: chosen) {
                chosen = [siteRows, sitelessRows]
            }
        }
        terms.formUnion(chosen)
        termsByQuery[id] = terms
        for term in terms {
            tables[term.termKey, default: PrefixTable()].insert(id, at: term.prefix)
        }
    }

    package mutating func remove(_ id: Int) {
        for term in termsByQuery.removeValue(forKey: id) ?? [] {
            tables[term.termKey]?.remove(id, at: term.prefix)
            if tables[term.termKey]?.isEmpty == true { tables[term.termKey] = nil }
        }
    }

    /// Includes every query whose result the change alters.
    package func candidates(for change: IndexChange) -> Set<Int> {
        var queryIDs: Set<Int> = []
        var termKeys: Set<TermKey> = Set(change.changedCounts.map { .count($0) })
        if change.changesRanks { termKeys.insert(.ranks) }
        for (path, cell) in [change.before, change.after].joined().flatMap(\.cells) {
            termKeys.insert(.value(path, cell.value))
            guard case .text(let text) = cell.value else { continue }
            tables[.text(path)]?.collect(matching: Array(text.utf8), into: &queryIDs)
        }
        for termKey in termKeys { tables[termKey]?.collect(matching: [], into: &queryIDs) }
        return queryIDs
    }

    /// Returns terms of which every match has at least one; nil if there are no such terms.
    private func coveringTerms(_ condition: Condition, in list: [String]?) -> Set<Term>? {
        var terms: Set<Term> = []
        switch condition {
        case .not: return nil
        case .element(let list, let part): return coveringTerms(part, in: list)
        case .all(let parts):
            return parts.compactMap { coveringTerms($0, in: list) }.min {
                queryCount(of: $0) < queryCount(of: $1)
            }
        case .any(let parts):
            for part in parts {
                guard let partTerms = coveringTerms(part, in: list) else { return nil }
                terms.formUnion(partTerms)
            }
        case .field(let relative, let test):
            let path = FieldPath(list: list ?? relative.list, names: relative.names)
            switch test {
            case .begins(let text):
                let prefix: [UInt8] = Array(text.utf8.prefix(PrefixTable.bytesMax))
                terms = [Term(termKey: .text(path), prefix: prefix)]
            case .equals, .among:
                let cells: [Cell] = test.operands.flatMap { operand in
                    Self.kinds.map { Cell(operand, as: $0) }
                }
                for cell in cells where cell.shape != .invalid {
                    terms.insert(Term(termKey: .value(path, cell.value)))
                }
            default: return nil
            }
        }
        return terms.count <= Self.termsMax ? terms : nil
    }

    private func queryCount(of terms: Set<Term>) -> Int {
        terms.map { tables[$0.termKey]?.count(at: $0.prefix) ?? 0 }.max() ?? 0
    }
}
