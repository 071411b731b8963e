// SPDX-License-Identifier: Apache-2.0

internal import MeshQuery
internal import MeshSQL

/// The arguments of a statement. Nothing from a query becomes part of the SQL text.
struct Bindings {
    private(set) var values: [SQLValue] = []

    /// - Returns: the placeholder.
    mutating func add(_ value: Scalar) -> String {
        values.append(value.stored)
        return "?\(values.count)"
    }
}

/// Translates conditions on one namespace into SQL.
///
/// Each field has a value column and a *shape* column, which tells what kind of JSON the field
/// held. If `statistics` show that a field never holds a list, for example, the SQL omits the test
/// for lists. A condition on uniform data thus becomes a plain index range.
struct ConditionSQL {
    let tables: IndexTables
    let statistics: FieldStatistics
    /// The SQL alias of the record table. List elements use `e`, and a list field's values `m`.
    let row: String
    /// Whether lists are tested row by row. Otherwise SQLite first collects all that match.
    var probesLists = false

    /// - Parameter list: set if the condition is on one element of this list, with relative paths.
    func sql(_ condition: Condition, list: [String]? = nil, bind: inout Bindings) -> String {
        switch condition {
        case .all(let parts), .any(let parts):
            let isAll = if case .all = condition { true } else { false }
            if parts.isEmpty { return isAll ? "1" : "0" }
            // Put the deepest part first, so that nesting does not overflow SQLite's parser stack.
            let terms = parts.sorted { $0.depth > $1.depth }.map {
                sql($0, list: list, bind: &bind)
            }
            return "(\(terms.joined(separator: isAll ? " AND " : " OR ")))"
        case .not(let part):
            if list == nil, let column = nonNullColumn(condition) {
                return "(\(row).\(column) IS NOT NULL)"
            }
            return "(\(sql(part, list: list, bind: &bind)) IS NOT TRUE)"
        case .field(let path, let test):
            if let list {
                let column = tables.column(of: FieldPath(list: list, names: path.names), in: "e")
                return column.map { sql(test, $0, bind: &bind) } ?? "0"
            }
            guard let list = path.list else { return field(path, test, bind: &bind) }
            // A record without elements has no value either.
            if test == .exists(false) { return sql(.not(.field(path, .exists(true))), bind: &bind) }
            return sql(.element(list, .field(path.inElement, test)), bind: &bind)
        case .element(let path, let part):
            guard let list = tables.listIndex(path) else { return "0" }
            let inner = sql(part, list: path, bind: &bind)
            return "(\(hasChild(in: tables.elements(list), alias: "e", where: inner)))"
        }
    }

    /// Returns the column if the condition equals `column IS NOT NULL`, which is an index range.
    /// The two differ if the field ever holds a list or an object, as those are stored as NULL too.
    func nonNullColumn(_ condition: Condition) -> String? {
        guard case .not(.field(let path, .isNull)) = condition, statistics[path, .list] == 0,
            statistics[path, .object] == 0
        else { return nil }
        return tables.columnName(of: path)
    }

    private func hasChild(in table: String, alias: String, where test: String) -> String {
        guard probesLists else {
            return "\(row).id IN (SELECT \(alias).doc FROM \(table) \(alias) WHERE \(test))"
        }
        return """
            EXISTS (SELECT 1 FROM \(table) \(alias) INDEXED BY \(table)_doc \
            WHERE \(test) AND \(alias).doc = \(row).id)
            """
    }

    /// A field that holds a list matches if one of its values does.
    private func field(_ path: FieldPath, _ test: FieldTest, bind: inout Bindings) -> String {
        guard let column = tables.column(of: path, in: row) else { return "0" }
        let scalarTest = sql(test, column, bind: &bind)
        guard let fieldID = column.number, statistics[path, .list] > 0,
            ![.isNull, .exists(true), .exists(false)].contains(test)
        else { return scalarTest }
        let listValue = IndexTables.Column(
            value: "m.f", shape: "m.s", field: column.field, number: nil)
        let inner = "m.field = \(fieldID) AND \(sql(test, listValue, bind: &bind))"
        return "(\(scalarTest) OR \(hasChild(in: tables.members, alias: "m", where: inner)))"
    }

    private func sql(_ test: FieldTest, _ column: IndexTables.Column, bind: inout Bindings)
        -> String
    {
        let value = column.value
        switch test {
        case .equals, .among: return among(test.operands, column, bind: &bind)
        case .compares(let order, let operand):
            return range(column, order, operand: operand, bind: &bind)
        case .comparesDigits(let order, let operand):
            let numbers = range(column, order, operand: operand, bind: &bind)
            guard statistics[column.field.path, .numericText] > 0 else { return numbers }
            let text = "CAST(\(value) AS NUMERIC) \(order.sign) \(bind.add(operand))"
            return "(\(numbers) OR \(column.has(.numericText)) AND \(text))"
        case .begins(let prefix):
            let exact =
                "typeof(\(value)) = 'text' AND instr(\(value), \(bind.add(.text(prefix)))) = 1"
            return "(\(prefixRange(of: prefix, column, bind: &bind))\(exact))"
        case .matches(let pattern, let ignoresCase):
            let glob = Self.glob(ignoresCase ? TextFolding.foldCase(pattern) : pattern)
            let literal = String(glob.unicodeScalars.prefix { $0 != "*" && $0 != "?" && $0 != "[" })
            // Numbers match by their digits, and lie outside a range of text.
            let isText = column.field.kind == .text || literal.first?.isLetter == true
            let range = ignoresCase || !isText ? "" : prefixRange(of: literal, column, bind: &bind)
            // The unary `+` keeps SQLite from using an index for `GLOB` itself.
            let subject = ignoresCase ? "fold_case(\(value))" : "+\(value)"
            return "(\(range)\(subject) GLOB \(bind.add(.text(glob)))\(noBooleans(column)))"
        case .contains(let pattern):
            return "\(PatternFunction.name)(\(bind.add(.text(pattern.text))), \(value))"
        case .exists(true): return "(NOT \(column.has(.missing)))"
        case .exists(false): return column.isNull(.missing)
        case .isNull: return column.isNull(.missing, .null, .invalid)
        case .isInvalid: return column.isNull(.invalid)
        }
    }

    private func among(
        _ operands: [Scalar], _ column: IndexTables.Column, bind: inout Bindings
    ) -> String {
        let cells = operands.map { Cell($0, as: column.field.kind) }
        var terms = cells.contains { $0.shape == .null } ? [column.isNull(.null, .invalid)] : []
        let values = cells.map(\.value).filter { $0 != .null }
        var allPlaceholders: [String] = []
        for isBool in [false, true] {
            let placeholders = values.filter { $0.isBool == isBool }.map { bind.add($0) }
            guard !placeholders.isEmpty else { continue }
            allPlaceholders += placeholders
            let test =
                placeholders.count == 1
                ? "= \(placeholders[0])" : "IN (\(placeholders.joined(separator: ", ")))"
            let type = isBool ? " AND \(column.has(.boolean))" : noBooleans(column)
            terms.append("\(column.value) \(test)\(type)")
        }
        let exact = terms.isEmpty ? "0" : "(\(terms.joined(separator: " OR ")))"
        if terms.count < 2 || cells.contains(where: { $0.shape == .null }) { return exact }
        // Unlike `OR`, one `IN` lets SQLite use the later columns of a composite index.
        return
            "(\(exact) IS TRUE AND \(column.value) IN (\(allPlaceholders.joined(separator: ", "))))"
    }

    /// Compares numbers only with numbers, and text with text. In SQLite, numbers sort below `''`.
    private func range(
        _ column: IndexTables.Column, _ order: FieldTest.Comparison, operand: Scalar,
        bind: inout Bindings
    ) -> String {
        let operand = Cell(operand, as: column.field.kind).value
        guard operand.isNumber || operand.isText else { return "0" }
        let test = "\(column.value) \(order.sign) \(bind.add(operand))"
        guard column.field.kind == .any else { return "(\(test))" }
        let isUpward = order == .more || order == .atLeast
        if operand.isText { return isUpward ? "(\(test))" : "(\(test) AND \(column.value) >= '')" }
        return "(\(test)\(isUpward ? " AND \(column.value) < ''" : "")\(noBooleans(column)))"
    }

    /// Returns an index range around all text with a prefix, plus `AND`, or "" if no range is safe.
    ///
    /// A collation may sort a prefix apart from its extensions, as Czech does `c` and `ch`. The
    /// default collation has no such contraction that begins in ASCII, and sorts U+FFFF last.
    private func prefixRange(
        of prefix: String, _ column: IndexTables.Column, bind: inout Bindings
    ) -> String {
        let isBytewise = column.field.path == .key || column.field.path == .site
        guard isBytewise || tables.definition.locale == nil, column.field.kind != .number else {
            return ""
        }
        let safePrefix =
            isBytewise ? prefix : String(prefix.unicodeScalars.prefix(while: \.isASCII))
        guard !safePrefix.isEmpty else { return "" }
        let end = safePrefix + String(repeating: isBytewise ? "\u{10FFFF}" : "\u{FFFF}", count: 4)
        let (low, high) = (bind.add(.text(safePrefix)), bind.add(.text(end)))
        // Avoid `BETWEEN`, because SQLite would seek to its bound instead of the page's cursor.
        return "\(column.value) >= \(low) AND \(column.value) <= \(high) AND "
    }

    private func noBooleans(_ column: IndexTables.Column) -> String {
        statistics[column.field.path, .boolean] > 0 ? " AND NOT \(column.has(.boolean))" : ""
    }

    /// Translates a `LIKE` pattern, because SQLite's own `LIKE` always ignores ASCII case.
    private static func glob(_ pattern: String) -> String {
        var (glob, rest) = ("", pattern.unicodeScalars[...])
        while let scalar = rest.popFirst() {
            switch scalar {
            case "*", "%": glob += "*"
            case "_": glob += "?"
            default:
                let literal = scalar == "\\" ? rest.popFirst() ?? scalar : scalar
                glob += "*?[".unicodeScalars.contains(literal) ? "[\(literal)]" : String(literal)
            }
        }
        return glob
    }
}

extension IndexTables.Column {
    fileprivate func has(_ wanted: Cell.Shape) -> String { "(\(shape) = \(wanted.rawValue))" }

    fileprivate func isNull(_ shapes: Cell.Shape...) -> String {
        let all = shapes.map { "\($0.rawValue)" }.joined(separator: ", ")
        return "(\(value) IS NULL AND \(shape) IN (\(all)))"
    }
}

extension FieldTest.Comparison {
    fileprivate var sign: String {
        switch self {
        case .less: "<"
        case .atMost: "<="
        case .more: ">"
        case .atLeast: ">="
        }
    }
}
