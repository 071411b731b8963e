// SPDX-License-Identifier: Apache-2.0

/// Decides whether a write can change the result of a live query, by testing the record's old and
/// new index rows against the query. It may give false positives.
package struct QueryFootprint: Sendable {
    /// The extent of the current result, which can show that a write does not affect it.
    package struct Page: Sendable {
        /// The last row, if more matches follow it.
        let end: PageToken.Cursor?
        let joinedKeys: Set<String>

        package init(end: PageToken.Cursor?, joinedKeys: Set<String>) {
            (self.end, self.joinedKeys) = (end, joinedKeys)
        }
    }

    /// Search words are truncated to this length, because matching more costs more than it saves.
    private static let wordBytesMax: Int = 32
    /// Above this many comparisons the query is just rerun, as matching delays the index's readers.
    private static let workMax: Int = 10_000

    package let query: Query
    /// The largest index update that is worth testing, by the size of its rows (their `weight`).
    package let weightMax: Int
    /// By namespace, the statistics behind the query's warnings, such as how many prices are stored
    /// as text. Even a record that does not match the query can change them.
    let warningCounts: [String: Set<ShapeCount>]
    private let words: [ArraySlice<UInt8>]

    /// - Parameter words: the folded search words, which every match must contain.
    package init(_ query: Query, words: [String]) {
        self.query = query
        self.words = words.map { ArraySlice($0.utf8.prefix(Self.wordBytesMax)) }
        var uses: [String: [FieldUse]] = [query.namespace: query.uses]
        if let join = query.join { uses[join.namespace, default: []] += join.condition.uses }
        let counted: [String: [FieldUse]] = query.confinement == nil ? uses : [:]
        warningCounts = counted.mapValues { Set($0.flatMap(Self.warningCounts(reportedFor:))) }
        let count: Int = uses.values.joined().reduce(words.count) { $0 + Self.comparisons(in: $1) }
        weightMax = Self.workMax / max(1, count)
    }

    private static func comparisons(in use: FieldUse) -> Int {
        guard let test: FieldTest = use.test else { return 1 }
        switch test {
        case .matches(let pattern, _): return 1 + pattern.utf8.count
        case .contains(let pattern): return 1 + max(pattern.text.utf8.count, pattern.weight)
        default: return max(1, test.operands.count)
        }
    }

    private static func warningCounts(reportedFor use: FieldUse) -> [ShapeCount] {
        FieldStatistics.shapes(thatAffect: use).map { ShapeCount(path: use.path, shape: $0) }
    }

    var isRanked: Bool { query.text != nil && query.orders.isEmpty }

    /// - Parameter page: nil while the query runs.
    package func isAffected(
        by change: IndexChange, in namespace: String, page: Page?, matcher: RowMatcher
    ) -> Bool {
        if warningCounts[namespace]?.isDisjoint(with: change.changedCounts) == false { return true }
        let isMainNamespace: Bool = namespace == query.namespace
        if isMainNamespace, isRanked, change.changesRanks { return true }
        if case .one(let site) = query.sites, !change.site.isEmpty, change.site != site {
            return false
        }
        if isMainNamespace, affectsMatches(change, end: page?.end, matcher: matcher) { return true }
        guard let join = query.join, join.namespace == namespace else { return false }
        return Self.affects(join, change, shown: page?.joinedKeys, matcher: matcher)
    }

    private func affectsMatches(
        _ change: IndexChange, end: PageToken.Cursor?, matcher: RowMatcher
    ) -> Bool {
        let before: [IndexedRow] = change.before.filter { verdict(on: $0, matcher) != .no }
        let after: [IndexedRow] = change.after.filter { verdict(on: $0, matcher) != .no }
        if before.isEmpty, after.isEmpty { return false }
        guard let end, !query.wantsTotal, query.facets.isEmpty, !isRanked,
            (before + after).allSatisfy({ matcher.sorts($0, after: end, by: query.orders) })
        else { return true }
        // The change lies beyond the page. It matters only if it may have emptied the next page.
        return !before.isEmpty && !after.contains { verdict(on: $0, matcher) == .yes }
    }

    private func verdict(on row: IndexedRow, _ matcher: RowMatcher) -> RowMatcher.Verdict {
        guard words.allSatisfy({ word in row.texts.contains { $0.containsBytes(word) } }) else {
            return .no
        }
        // Only running the query can confirm a full-text match or a join.
        let atBest: RowMatcher.Verdict = query.text == nil && query.join == nil ? .yes : .maybe
        return min(matcher.verdict(of: query.condition, on: row), atBest)
    }

    /// A joined record that is not shown matters only when it starts or ceases to match.
    private static func affects(
        _ join: Query.Join, _ change: IndexChange, shown: Set<String>?, matcher: RowMatcher
    ) -> Bool {
        guard change.key.utf8.starts(with: join.key.prefix.utf8),
            change.key.utf8.reversed().starts(with: join.key.suffix.utf8.reversed())
        else { return false }
        func best(_ rows: [IndexedRow]) -> RowMatcher.Verdict {
            rows.map { matcher.verdict(of: join.condition, on: $0) }.max() ?? .no
        }
        switch (best(change.before), best(change.after)) {
        case (.no, .no): return false
        case (.yes, .yes): return shown?.contains(change.key) ?? true
        default: return true
        }
    }
}
