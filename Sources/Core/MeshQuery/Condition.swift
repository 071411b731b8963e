// SPDX-License-Identifier: Apache-2.0

/// A predicate on the value of one field.
package enum FieldTest: Hashable, Sendable {
    /// A range operator. Values of different types are neither equal nor ordered.
    package enum Comparison: Hashable, Sendable {
        case less, atMost, more, atLeast
    }

    case equals(Scalar)
    case compares(Comparison, Scalar)
    /// Compares numbers and numeric text by value: digits in a URL may stand for either.
    case comparesDigits(Comparison, Scalar)
    case among([Scalar])
    case begins(String)
    /// A `LIKE` pattern, in which `*` may stand for `%`.
    case matches(String, ignoresCase: Bool)
    /// Text that contains a match of a regular expression.
    case contains(Pattern)
    /// Whether the record has the member, whatever its value.
    case exists(Bool)
    /// Null, missing or invalid.
    case isNull
    /// A value that does not fit the field's type.
    case isInvalid

    package var operands: [Scalar] {
        switch self {
        case .equals(let value), .compares(_, let value), .comparesDigits(_, let value): [value]
        case .among(let values): values
        case .begins, .matches, .contains, .exists, .isNull, .isInvalid: []
        }
    }

    package var isRange: Bool {
        switch self {
        case .compares, .comparesDigits: true
        default: false
        }
    }
}

/// A query's filter, as a boolean expression over field tests.
package indirect enum Condition: Hashable, Sendable {
    case all([Condition])
    case any([Condition])
    case not(Condition)
    /// If the path leads through a list, any one element may pass the test.
    case field(FieldPath, FieldTest)
    /// One element of the list must satisfy the whole condition, whose paths are relative to it.
    case element([String], Condition)

    package static let matchAll = Condition.all([])

    /// The full paths of the tested fields, as an index definition lists them.
    package var paths: Set<FieldPath> { Set(uses.map(\.path)) }

    /// Every test, with the full path of its field.
    package var uses: [FieldUse] {
        switch self {
        case .all(let parts), .any(let parts): parts.flatMap(\.uses)
        case .not(let part): part.uses
        case .field(let path, let test): [FieldUse(path, .test(test))]
        case .element(let list, let part):
            part.uses.map { FieldUse(FieldPath(list: list, names: $0.path.names), $0.purpose) }
        }
    }

    /// The longest prefix that the condition requires of every key.
    package var keyPrefix: [UInt8] {
        switch self {
        case .all(let parts): parts.map(\.keyPrefix).max { $0.count < $1.count } ?? []
        case .field(let path, .begins(let prefix)) where path == .key: Array(prefix.utf8)
        case .field(let path, .equals(.text(let key))) where path == .key: Array(key.utf8)
        default: []
        }
    }

    /// Whether every record with this key prefix certainly matches.
    package func matchesAll(under prefix: [UInt8]) -> Bool {
        switch self {
        case .all(let parts): parts.allSatisfy { $0.matchesAll(under: prefix) }
        case .field(let path, .begins(let start)): path == .key && prefix.starts(with: start.utf8)
        default: false
        }
    }

    /// The number of levels below this one.
    package var depth: Int {
        switch self {
        case .all(let parts), .any(let parts): 1 + (parts.map(\.depth).max() ?? 0)
        case .not(let part), .element(_, let part): 1 + part.depth
        case .field: 0
        }
    }
}

/// What a query does with a field. Index advice and warnings depend on it.
package struct FieldUse: Sendable {
    package enum Purpose: Hashable, Sendable {
        case test(FieldTest)
        case sort, facet, joinKey
        /// Unknown, as for a column in SQL.
        case any
    }

    package let path: FieldPath
    package let purpose: Purpose

    package init(_ path: FieldPath, _ purpose: Purpose) {
        self.path = path
        self.purpose = purpose
    }

    var test: FieldTest? { if case .test(let test) = purpose { test } else { nil } }
}
