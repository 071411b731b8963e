// SPDX-License-Identifier: Apache-2.0

/// An inverted index of live queries, which finds those that a write in one namespace may affect.
///
/// A query is registered under a set of terms (values or prefixes) such that every matching row has
/// at least one. If several sets qualify, the one shared with the fewest queries is used. A query
/// without such a set is a candidate for every write.
package struct QueryDirectory: Sendable {
    private enum Heading: Hashable {
        case value(FieldPath, Scalar)
        case text(FieldPath)
        case count(ShapeCount)
        case ranks
    }

    private struct Term: Hashable {
        let heading: Heading
        var prefix: [UInt8] = []
    }

    private static let termsMax: Int = 256
    private static let everyRow = Term(heading: .text(.key))
    /// An operand is registered as each type, so the directory is valid under any index definition.
    private static let kinds: [IndexDefinition.Kind] = [.any, .number, .text, .boolean]

    private let namespace: String
    private var tables: [Heading: PrefixTable] = [:]
    private var filed: [Int: Set<Term>] = [:]

    package init(of namespace: String) { self.namespace = namespace }

    package var isEmpty: Bool { filed.isEmpty }
    package var all: [Int] { Array(filed.keys) }

    package mutating func insert(_ id: Int, _ footprint: QueryFootprint) {
        let query: Query = footprint.query
        var terms = Set((footprint.counts[namespace] ?? []).map { Term(heading: .count($0)) })
        var sides: [Condition] = []
        if query.namespace == namespace {
            sides.append(query.condition)
            if footprint.isRanked { terms.insert(Term(heading: .ranks)) }
        }
        if let join = query.join, join.namespace == namespace {
            sides.append(.all([join.condition, .field(.key, .begins(join.key.head))]))
        }
        let byFields: Set<Term>? = cover(.any(sides), in: nil)
        var chosen: Set<Term> = byFields ?? [Self.everyRow]
        if case .one(let site) = query.sites {
            let own = Term(heading: .value(.site, .text(site)))
            let shared = Term(heading: .value(.site, .text("")))
            if byFields == nil || load(of: [own]) < load(of: chosen) { chosen = [own, shared] }
        }
        terms.formUnion(chosen)
        filed[id] = terms
        for term in terms {
            tables[term.heading, default: PrefixTable()].insert(id, at: term.prefix)
        }
    }

    package mutating func remove(_ id: Int) {
        for term in filed.removeValue(forKey: id) ?? [] {
            tables[term.heading]?.remove(id, at: term.prefix)
            if tables[term.heading]?.isEmpty == true { tables[term.heading] = nil }
        }
    }

    /// Includes every query whose result the change alters.
    package func candidates(for change: IndexChange) -> Set<Int> {
        var found: Set<Int> = []
        var headings: Set<Heading> = Set(change.changedCounts.map { .count($0) })
        if change.changesRanks { headings.insert(.ranks) }
        for (path, cell) in [change.before, change.after].joined().flatMap(\.cells) {
            headings.insert(.value(path, cell.value))
            guard case .text(let text) = cell.value else { continue }
            tables[.text(path)]?.collect(matching: Array(text.utf8), into: &found)
        }
        for heading in headings { tables[heading]?.collect(matching: [], into: &found) }
        return found
    }

    /// Returns terms of which every match has at least one; nil if there are no such terms.
    private func cover(_ condition: Condition, in list: [String]?) -> Set<Term>? {
        var terms: Set<Term> = []
        switch condition {
        case .not: return nil
        case .element(let list, let part): return cover(part, in: list)
        case .all(let parts):
            return parts.compactMap { cover($0, in: list) }.min { load(of: $0) < load(of: $1) }
        case .any(let parts):
            for part in parts {
                guard let some = cover(part, in: list) else { return nil }
                terms.formUnion(some)
            }
        case .field(let relative, let test):
            let path = FieldPath(list: list ?? relative.list, names: relative.names)
            switch test {
            case .begins(let text):
                let prefix: [UInt8] = Array(text.utf8.prefix(PrefixTable.bytesMax))
                terms = [Term(heading: .text(path), prefix: prefix)]
            case .equals, .among:
                let cells: [Cell] = test.operands.flatMap { operand in
                    Self.kinds.map { Cell(operand, as: $0) }
                }
                for cell in cells where cell.shape != .invalid {
                    terms.insert(Term(heading: .value(path, cell.value)))
                }
            default: return nil
            }
        }
        return terms.count <= Self.termsMax ? terms : nil
    }

    private func load(of terms: Set<Term>) -> Int {
        terms.map { tables[$0.heading]?.count(at: $0.prefix) ?? 0 }.max() ?? 0
    }
}
