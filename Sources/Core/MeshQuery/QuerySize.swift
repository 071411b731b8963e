// SPDX-License-Identifier: Apache-2.0

/// The limits on a whole query, which bound the work that no time limit can interrupt.
struct QuerySize {
    private static let conditionsMax: Int = 1024
    private static let valuesMax: Int = 16_384
    private static let searchBytesMax: Int = 4096
    private static let patternBytesMax: Int = 16 << 20

    private var patternBytes: Int = 0

    /// Call this before compiling the next pattern.
    mutating func add(_ pattern: Pattern) throws(QueryError) {
        patternBytes += pattern.memory
        guard patternBytes <= Self.patternBytesMax else {
            throw QueryError(
                "the regular expressions of a query can take at most \(Self.patternBytesMax >> 20) MiB; use fewer, or smaller repeat counts"
            )
        }
    }

    static func check(_ query: Query) throws(QueryError) {
        guard (query.text?.utf8.count ?? 0) <= searchBytesMax else {
            throw QueryError("a search can have at most \(searchBytesMax) bytes")
        }
        let conditions: [Condition] = [query.condition, query.join?.condition].compactMap { $0 }
        guard leafCount(of: .all(conditions)) <= conditionsMax else {
            throw QueryError("a query can have at most \(conditionsMax) conditions in all")
        }
        let tests: [FieldTest] = Condition.all(conditions).uses.compactMap(\.test)
        guard tests.reduce(0, { $0 + $1.operands.count }) <= valuesMax else {
            throw QueryError("a query can have at most \(valuesMax) values in all")
        }
    }

    private static func leafCount(of condition: Condition) -> Int {
        switch condition {
        case .all(let parts), .any(let parts): max(1, parts.reduce(0) { $0 + leafCount(of: $1) })
        case .not(let part), .element(_, let part): leafCount(of: part)
        case .field: 1
        }
    }
}

extension Query {
    /// The most bytes that its regular expressions take, for as long as the query exists.
    package var patternMemory: Int {
        let conditions: [Condition] = [condition, join?.condition].compactMap { $0 }
        return Condition.all(conditions).uses.reduce(0) { sum, use in
            guard case .contains(let pattern)? = use.test else { return sum }
            return sum + pattern.memory
        }
    }
}
