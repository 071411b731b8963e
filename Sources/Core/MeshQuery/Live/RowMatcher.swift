// SPDX-License-Identifier: Apache-2.0

/// Evaluates a filter or a sort order on one row in memory, to predict what the SQL index would do.
///
/// It uses three-valued logic, and returns `maybe` where it cannot reproduce SQLite exactly.
package struct RowMatcher {
    /// In this order, `min` is the conjunction and `max` the disjunction.
    enum Verdict: Comparable {
        case no, maybe, yes

        init(_ isTrue: Bool) { self = isTrue ? .yes : .no }

        var negated: Verdict { self == .maybe ? .maybe : Verdict(self == .no) }
    }

    private let collate: (String, String) -> Int?

    /// - Parameter collate: compares by the index's locale, like `strcmp`; nil if it cannot.
    package init(collate: @escaping (String, String) -> Int?) { self.collate = collate }

    func verdict(of condition: Condition, on row: IndexedRow) -> Verdict {
        switch condition {
        case .all(let parts): return any(of: parts) { verdict(of: $0, on: row).negated }.negated
        case .any(let parts): return any(of: parts) { verdict(of: $0, on: row) }
        case .not(let part): return verdict(of: part, on: row).negated
        case .element(let list, let part):
            guard let elements = row.lists[list] else { return .maybe }
            return any(of: elements) { verdict(of: part, on: $0) }
        case .field(let path, .exists(false)):
            return verdict(of: .field(path, .exists(true)), on: row).negated
        case .field(let path, let test):
            if let list = path.list {
                return verdict(of: .element(list, .field(path.inElement, test)), on: row)
            }
            guard let field = row.fields[path] else { return .maybe }
            // An element's member may be called `_key`, and is collated like any other.
            let isBytewise: Bool = row.isRecord && Self.isBytewise(path)
            func check(_ cell: Cell) -> Verdict {
                verdict(of: test, on: cell, kind: field.kind, isBytewise: isBytewise)
            }
            return max(check(field.cell), test == .isNull ? .no : any(of: field.members, check))
        }
    }

    /// Whether a row certainly sorts after a cursor.
    func sorts(_ row: IndexedRow, after cursor: PageToken.Cursor, by orders: [Query.Order]) -> Bool
    {
        for (order, last) in zip(orders + [Query.Order(.key), Query.Order(.site)], cursor.values) {
            guard let value = row.fields[order.path]?.cell.value,
                let sign = compare(value, last, isBytewise: Self.isBytewise(order.path))
            else { return false }
            if sign != 0 { return (sign > 0) != order.descends }
        }
        return false
    }

    private static func isBytewise(_ path: FieldPath) -> Bool { path == .key || path == .site }

    private func any<Item>(of items: [Item], _ check: (Item) -> Verdict) -> Verdict {
        var result: Verdict = .no
        for item in items where result != .yes { result = max(result, check(item)) }
        return result
    }

    private func verdict(
        of test: FieldTest, on cell: Cell, kind: IndexDefinition.Kind, isBytewise: Bool
    ) -> Verdict {
        let value: Scalar = cell.value
        switch test {
        case .equals, .among:
            return any(of: test.operands) { given in
                let operand = Cell(given, as: kind)
                if operand.shape == .null {
                    return Verdict([.null, .invalid].contains(cell.shape))
                }
                guard value != .null, value.isBool == operand.value.isBool else { return .no }
                return compare(value, operand.value, isBytewise: true).map { Verdict($0 == 0) }
                    ?? .maybe
            }
        case .comparesDigits where cell.shape == .numericText: return .maybe
        case .compares(let order, let given), .comparesDigits(let order, let given):
            let operand: Scalar = Cell(given, as: kind).value
            guard value.isText ? operand.isText : value.isNumber && operand.isNumber else {
                return .no
            }
            return compare(value, operand, isBytewise: isBytewise).map { Verdict(order.holds($0)) }
                ?? .maybe
        case .begins(let prefix):
            return Verdict(value.isText && value.plainText.utf8.starts(with: prefix.utf8))
        case .matches(let pattern, let ignoresCase):
            guard case .text(let text) = value else { return value.isNumber ? .maybe : .no }
            return Self.mayBe(text, like: pattern, ignoresCase: ignoresCase) ? .maybe : .no
        case .contains(let pattern):
            return Verdict(value.isText && pattern.isFound(in: value.plainText))
        case .exists(let isWanted): return Verdict((cell.shape != .missing) == isWanted)
        case .isNull: return Verdict([.missing, .null, .invalid].contains(cell.shape))
        case .isInvalid: return Verdict(cell.shape == .invalid)
        }
    }

    /// Returns false only if the text lacks a literal part of a `LIKE` pattern. A pattern with NUL
    /// or the byte 0xEF always passes, because SQLite stops at NUL, and reads some other characters
    /// as U+FFFD, whose UTF-8 form starts with 0xEF.
    private static func mayBe(_ text: String, like pattern: String, ignoresCase: Bool) -> Bool {
        if pattern.utf8.contains(where: { $0 == 0 || $0 == 0xEF }) { return true }
        if ignoresCase {
            return !(text + pattern).utf8.allSatisfy { $0 < 0x80 }
                || mayBe(text.lowercased(), like: pattern.lowercased(), ignoresCase: false)
        }
        let bytes: [UInt8] = Array(text.utf8)
        let parts: [ArraySlice<UInt8>] = Array(pattern.utf8)
            .split(omittingEmptySubsequences: false) { "*%_\\".utf8.contains($0) }
        return bytes.starts(with: parts[0]) && parts.allSatisfy { bytes.containsBytes($0) }
    }

    /// Null sorts first, then numbers and booleans, then text. An uncertain result is nil.
    package func compare(_ one: Scalar, _ other: Scalar, isBytewise: Bool) -> Int? {
        switch (one, other) {
        case (.null, .null): return 0
        case (.text(let left), .text(let right)):
            if left.utf8.elementsEqual(right.utf8) { return 0 }
            guard isBytewise else { return collate(left, right) }
            return left.utf8.lexicographicallyPrecedes(right.utf8) ? -1 : 1
        case (.null, _), (_, .text): return -1
        case (_, .null), (.text, _): return 1
        case (.integer(let left), .integer(let right)):
            return left == right ? 0 : left < right ? -1 : 1
        default:
            guard let left = one.exactDouble, let right = other.exactDouble else { return nil }
            return left == right ? 0 : left < right ? -1 : 1
        }
    }
}

extension [UInt8] {
    func containsBytes(_ run: ArraySlice<UInt8>) -> Bool {
        guard let first = run.first else { return true }
        return indices.contains { self[$0] == first && self[$0...].starts(with: run) }
    }
}

extension Scalar {
    fileprivate var exactDouble: Double? {
        switch self {
        case .bool(let value): value ? 1 : 0
        case .integer(let value): Double(exactly: value)
        case .number(let value): value
        case .null, .text: nil
        }
    }
}

extension FieldTest.Comparison {
    fileprivate func holds(_ sign: Int) -> Bool {
        switch self {
        case .less: sign < 0
        case .atMost: sign <= 0
        case .more: sign > 0
        case .atLeast: sign >= 0
        }
    }
}
