// SPDX-License-Identifier: Apache-2.0

/// A regular expression of a schema. Unlike `Pattern` it may have lookaheads, which pydantic emits
/// for decimals. They can take more than linear time, so every match is charged to a budget.
struct SchemaPattern: Sendable {
    private static let byteCountMax = 2048
    /// A match costs the text's length times the expression's *weight*, which is its number of
    /// characters and classes with repeats written out. This much cost is one step of the budget.
    private static let workPerStep = 256

    private struct Matcher: Sendable {
        let program: RE2Program
        let weight: Int

        func matches(
            _ text: [UInt8], in range: Range<Int>, anchor: RE2Program.Anchor,
            budget: inout SchemaBudget
        ) throws(SchemaBudget.Exhausted) -> Bool {
            try budget.spend(1 + range.count * max(weight, 1) / SchemaPattern.workPerStep)
            return program.matches(text, in: range, anchor: anchor)
        }
    }

    /// One alternative, split at its lookaheads: `a(?=b)c` has `before` a, `lookahead` b, `last` c.
    private struct Branch: Sendable {
        var guarded: [(before: Matcher, lookahead: Matcher, isNegated: Bool)] = []
        let last: Matcher
    }

    let text: String
    /// The most bytes that RE2 uses for it.
    private(set) var memory = 0
    private var branches: [Branch] = []

    init(_ text: String) throws(QueryError) {
        guard text.utf8.count <= Self.byteCountMax else {
            throw QueryError("a pattern can have at most \(Self.byteCountMax) bytes")
        }
        self.text = text
        do throws(QueryError) {
            let translation = try PatternTranslator.translate(text)
            for branch in translation.branches { try add(branch, flags: translation.flags) }
        } catch { throw QueryError("'\(text)': \(error)") }
    }

    private mutating func add(
        _ branch: PatternTranslation.Branch, flags: String
    ) throws(QueryError) {
        func compile(_ source: String, weight: Int) throws(QueryError) -> Matcher {
            let program = try RE2Program(flags + source)
            memory += program.memory
            return Matcher(program: program, weight: weight)
        }
        let last = branch.guarded.isEmpty ? branch.last.searchSource : branch.last.source
        var compiled = Branch(last: try compile(last, weight: branch.last.weight))
        for (before, lookahead) in branch.guarded {
            let source = compiled.guarded.isEmpty ? before.fromStart : before.source
            // The prefix that `fromStart` adds consumes characters too.
            let weight = before.weight + (source == before.source ? 0 : 1)
            compiled.guarded.append(
                (
                    try compile(source, weight: weight),
                    try compile(lookahead.fragment.source, weight: lookahead.fragment.weight),
                    lookahead.isNegated
                ))
        }
        branches.append(compiled)
    }

    func isFound(
        in text: [UInt8], budget: inout SchemaBudget
    ) throws(SchemaBudget.Exhausted) -> Bool {
        for branch in branches {
            let anchor: RE2Program.Anchor = branch.guarded.isEmpty ? .none : .start
            for start in try Self.offsets(after: branch, in: text, budget: &budget)
            where try branch.last.matches(
                text, in: start..<text.count, anchor: anchor, budget: &budget)
            { return true }
        }
        return false
    }

    /// The offsets that a branch can reach with all of its lookaheads satisfied.
    private static func offsets(
        after branch: Branch, in text: [UInt8], budget: inout SchemaBudget
    ) throws(SchemaBudget.Exhausted) -> [Int] {
        var starts = [0]
        for (before, lookahead, isNegated) in branch.guarded {
            var ends: Set<Int> = []
            for start in starts {
                let limit = before.weight == 0 ? start : text.count
                // Try every character boundary, which excludes UTF-8 continuation bytes.
                for end in start...limit where end == text.count || text[end] & 0xc0 != 0x80 {
                    if try before.matches(text, in: start..<end, anchor: .both, budget: &budget) {
                        ends.insert(end)
                    }
                }
            }
            starts = []
            for end in ends.sorted() {
                let isAhead = try lookahead.matches(
                    text, in: end..<text.count, anchor: .start, budget: &budget)
                if isAhead != isNegated { starts.append(end) }
            }
        }
        return starts
    }
}
