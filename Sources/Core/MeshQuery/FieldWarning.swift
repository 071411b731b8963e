// SPDX-License-Identifier: Apache-2.0

/// A warning that a query's result may be misleading, for example because numbers are stored as
/// text.
package struct FieldWarning: Hashable, Sendable {
    package enum Code: String, Sendable {
        case invalidValue = "invalid_value"
        case invalidOperand = "invalid_operand"
        case notScalar = "not_scalar"
        case untypedText = "untyped_text"
        case localDate = "local_date"
        case ambiguousNumber = "ambiguous_number"
        case ambiguousName = "ambiguous_name"
        case duplicateKey = "duplicate_key"
        case indexStale = "index_stale"
    }

    package let code: Code
    package let field: String
    /// The number of affected records among all that this server stores in the namespace. A query
    /// counts only the duplicates that it has read.
    package let count: Int?
    package let message: String

    package init(_ code: Code, field: String, count: Int? = nil, message: String) {
        self.code = code
        self.field = field
        self.count = count
        self.message = message
    }

    /// A warning if an operand looks like a number or a date, but is compared as text.
    package init?(aboutOperand operand: Scalar, field: String = "") {
        let message = "\(operand.json) is compared as text; write "
        switch Cell(operand, as: .any).shape {
        case .localDate:
            self.init(.localDate, field: field, message: message + "dates as YYYY-MM-DD")
        case .formattedNumber:
            self.init(.invalidOperand, field: field, message: message + "numbers like 1299.50")
        default: return nil
        }
    }

    /// A warning that a total covers `count` further entries of log keys; nil if there are none.
    package init?(duplicates count: Int, in namespace: String) {
        guard count > 0 else { return nil }
        let entries: String = count == 1 ? "1 entry" : "\(count) entries"
        self.init(
            .duplicateKey, field: FieldPath.key.title, count: count,
            message:
                "\(namespace) has \(entries) with the key of another entry, so this total may count a key more than once (see: meshctl conflicts \(namespace))"
        )
    }

    package var json: String {
        let count = count.map { ",\"count\":\($0)" } ?? ""
        return
            "{\"code\":\"\(code.rawValue)\",\"field\":\(field.quoted)\(count),\"message\":\(message.quoted)}"
    }
}

/// Counts a namespace's records by field and `Cell.Shape` (the kind of JSON in the field), and
/// derives warnings from the counts.
package struct FieldStatistics: Sendable {
    private let namespace: String
    private let definition: IndexDefinition
    private var counts: [FieldPath: [Cell.Shape: Int]] = [:]

    package init(of namespace: String, _ definition: IndexDefinition) {
        self.namespace = namespace
        self.definition = definition
    }

    package subscript(path: FieldPath, shape: Cell.Shape) -> Int {
        get { counts[path]?[shape] ?? 0 }
        set { counts[path, default: [:]][shape] = newValue }
    }

    package func warnings(for uses: [FieldUse]) -> [FieldWarning] {
        uses.flatMap { nameWarnings($0.path) + operandWarnings($0) + valueWarnings($0) }.distinct
    }

    private func nameWarnings(_ path: FieldPath) -> [FieldWarning] {
        guard definition.hidesMetadata(path) else { return [] }
        let message: String =
            "the index of \(namespace) declares '\(path)', so it is a member of the value, which a client can set; remove it from the index to use the built-in field"
        return [FieldWarning(.ambiguousName, field: path.title, message: message)]
    }

    private func operandWarnings(_ use: FieldUse) -> [FieldWarning] {
        let kind = definition.kind(of: use.path) ?? .any
        let invalid = use.test?.operands.first { Cell($0, as: kind).shape == .invalid }
        guard let invalid else {
            guard let test = use.test, test.isRange else { return [] }
            return test.operands.compactMap {
                FieldWarning(aboutOperand: $0, field: use.path.title)
            }
            .filter { kind == .any || $0.code == .localDate }
        }
        let message = "\(invalid.json) is not a \(kind), so it matches no value of '\(use.path)'"
        return [FieldWarning(.invalidOperand, field: use.path.title, message: message)]
    }

    private func valueWarnings(_ use: FieldUse) -> [FieldWarning] {
        Self.shapes(thatAffect: use).compactMap { shape in
            let count = self[use.path, shape]
            guard count > 0, let (code, text) = explain(shape, use.path) else { return nil }
            let records = count == 1 ? "1 record" : "\(count) records"
            return FieldWarning(
                code, field: use.path.title, count: count,
                message: "in \(records) of \(namespace), '\(use.path)' is \(text)")
        }
    }

    static func shapes(thatAffect use: FieldUse) -> [Cell.Shape] {
        let unusable: [Cell.Shape] = [.invalid, .object, .ambiguousNumber]
        switch use.purpose {
        case .any:
            return unusable + [.list, .numericText, .formattedNumber, .booleanText, .localDate]
        case .sort: return unusable + [.list, .numericText, .formattedNumber, .localDate]
        case .joinKey: return unusable + [.list]
        case .facet: return unusable
        case .test(.exists), .test(.isInvalid): return []
        case .test(.isNull): return [.invalid]
        case .test(let test):
            var shapes = unusable + (use.path.list == nil ? [] : [.list])
            let operands = test.operands
            if test.isRange { shapes.append(.localDate) }
            if operands.contains(where: \.isBool) { shapes.append(.booleanText) }
            guard operands.contains(where: \.isNumber) else { return shapes }
            shapes += [.formattedNumber] + (test.isRange ? [.otherText] : [])
            if case .comparesDigits = test { return shapes }
            return shapes + [.numericText]
        }
    }

    private func explain(_ shape: Cell.Shape, _ path: FieldPath) -> (FieldWarning.Code, String)? {
        let kind = definition.kind(of: path) ?? .any
        switch shape {
        case .invalid where kind == .any:
            return (
                .invalidValue, "an integer beyond 64 bits and counts as null; index it as :text"
            )
        case .invalid:
            let filter = IndexAdvice.shellWord("\(path)=is.invalid")
            return (
                .invalidValue,
                "not a \(kind) and counts as null (see: meshctl query \(namespace) \(filter))"
            )
        // The type of a built-in field cannot be declared.
        case _ where path.isBuiltIn: return nil
        case .list: return (.notScalar, "a list and counts as null here; use a path with []")
        case .object: return (.notScalar, "an object and counts as null; index one of its members")
        case .numericText:
            return (.untypedText, "a number stored as text; index it as :number or :text")
        case .formattedNumber:
            return (
                .untypedText,
                "a formatted number, which is text; import it with --types, or index it as :text"
            )
        case .booleanText:
            return (.untypedText, "a boolean stored as text; index it as :boolean or :text")
        case .otherText: return (.untypedText, "text, which a numeric range never matches")
        case .localDate:
            return (.localDate, "a date that does not sort by time; store dates as YYYY-MM-DD")
        case .ambiguousNumber:
            return (
                .ambiguousNumber,
                "text such as \"1.200\", which counts as 1.2; import it with --decimal ',' or '.'"
            )
        case .plain, .missing, .null, .boolean: return nil
        }
    }
}
