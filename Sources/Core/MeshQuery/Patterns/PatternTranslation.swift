// SPDX-License-Identifier: Apache-2.0

/// A regular expression in RE2's syntax, split where it has lookaheads, which RE2 lacks.
struct PatternTranslation {
    /// A part without lookaheads. Any alternation in it is enclosed in a group.
    struct Fragment {
        var source = ""
        /// The number of characters and classes once repeats are written out, which bounds the
        /// work per character of text.
        var weight = 0

        /// The source for an unanchored search. RE2 would find `\B` inside a multi-byte character.
        var searchSource: String { source.utf8.contains(UInt8(ascii: "B")) ? fromStart : source }

        /// The source that matches from the start of the text to the end of any match.
        var fromStart: String { source.hasPrefix("^") ? source : "^(?s:.)*" + source }
    }

    /// What a branch requires at one position, before the text that follows it.
    struct Lookahead {
        let fragment: Fragment
        let isNegated: Bool
    }

    /// One way to match: fragments in sequence, with a lookahead between each pair.
    struct Branch {
        var guarded: [(before: Fragment, lookahead: Lookahead)] = []
        var last = Fragment()

        func followed(by next: Branch) -> Branch {
            var next = next
            func joined(_ fragment: Fragment) -> Fragment {
                Fragment(
                    source: last.source + fragment.source, weight: last.weight + fragment.weight)
            }
            if next.guarded.isEmpty {
                next.last = joined(next.last)
            } else {
                next.guarded[0].before = joined(next.guarded[0].before)
            }
            return Branch(guarded: guarded + next.guarded, last: next.last)
        }

        var weight: Int {
            guarded.reduce(last.weight) { $0 + $1.before.weight + $1.lookahead.fragment.weight }
        }
    }

    private static let weightMax = 2048
    private static let branchesMax = 8
    private static let lookaheadsMax = 8

    /// The expression matches if any branch does.
    let branches: [Branch]
    /// RE2's flags, to precede every fragment.
    var flags = ""

    init(_ source: String = "", weight: Int = 0) {
        branches = [Branch(last: Fragment(source: source, weight: weight))]
    }

    init(branches: [Branch]) throws(QueryError) {
        guard branches.count <= Self.branchesMax,
            branches.allSatisfy({ $0.guarded.count <= Self.lookaheadsMax })
        else { throw QueryError("too complex; use fewer lookaheads") }
        guard branches.allSatisfy({ $0.weight <= Self.weightMax }) else {
            throw QueryError("too complex; use smaller repeat counts")
        }
        self.branches = branches
    }

    init(anyOf options: [PatternTranslation]) throws(QueryError) {
        let all = options.flatMap(\.branches)
        let plain = all.filter(\.guarded.isEmpty).map(\.last)
        var branches = all.filter { !$0.guarded.isEmpty }
        if plain.count > 1 {
            let source = "(?:" + plain.map(\.source).joined(separator: "|") + ")"
            let weight = plain.reduce(0) { $0 + $1.weight }
            branches.append(Branch(last: Fragment(source: source, weight: weight)))
        } else {
            branches += plain.map { Branch(last: $0) }
        }
        try self.init(branches: branches)
    }

    /// The whole expression, if it has no lookahead.
    var plain: Fragment? {
        branches.count == 1 && branches[0].guarded.isEmpty ? branches[0].last : nil
    }

    func followed(by next: PatternTranslation) throws(QueryError) -> PatternTranslation {
        try Self(branches: branches.flatMap { first in next.branches.map(first.followed(by:)) })
    }

    func repeated(least: Int, most: Int?) throws(QueryError) -> PatternTranslation {
        guard let plain else { throw QueryError("a lookahead cannot be repeated") }
        let fragment = Fragment(
            source: "(?:\(plain.source)){\(least),\(most.map(String.init) ?? "")}",
            weight: max(plain.weight, 1) * (most ?? max(least, 1)))
        return try Self(branches: [Branch(last: fragment)])
    }

    func asLookahead(isNegated: Bool) throws(QueryError) -> PatternTranslation {
        guard let plain else { throw QueryError("lookaheads cannot be nested") }
        let lookahead = Lookahead(fragment: plain, isNegated: isNegated)
        return try Self(branches: [Branch(guarded: [(Fragment(), lookahead)])])
    }
}
