// SPDX-License-Identifier: Apache-2.0

/// Reads conditions from the parameters of a URL, with the operators of PostgREST: `price=lt.4000`.
package enum FilterReader {
    private static let valuesMax = 200
    private static let ranges: [String: FieldTest.Comparison] = [
        "lt": .less, "lte": .atMost, "gt": .more, "gte": .atLeast,
    ]

    /// Reads one parameter.
    ///
    /// - Parameters:
    ///   - name: the field.
    ///   - text: operator and operand: `eq.blue`, `not.in.(jeans,shirt)`.
    ///   - kind: the declared type of a field, which decides what the operand means.
    package static func condition(
        _ name: String, _ text: String, kind: (FieldPath) -> IndexDefinition.Kind?
    ) throws(QueryError) -> Condition {
        let path = try FieldPath.parse(name)
        var (rest, isNegated) = (text.utf8[...], false)
        while rest.starts(with: "not.".utf8) {
            rest = rest.dropFirst(4)
            isNegated.toggle()
        }
        guard let dot = rest.firstIndex(of: UInt8(ascii: ".")) else {
            throw QueryError(
                "\(path)=\(text): the operator is missing; for equality, use \(path)=eq.\(text)")
        }
        let word = String(Substring(rest[..<dot]))
        let operand = String(Substring(rest[dot...].dropFirst()))
        do {
            let kind = kind(path) ?? (path == .key || path == .site ? .text : .any)
            let field = Condition.field(path, try test(word, operand, kind: kind))
            return isNegated != (word == "neq") ? .not(field) : field
        } catch { throw QueryError("\(path)=\(text): \(error)") }
    }

    private static func test(
        _ word: String, _ operand: String, kind: IndexDefinition.Kind
    ) throws(QueryError) -> FieldTest {
        if let order = ranges[word] {
            guard kind == .any, let number = Scalar(decimal: operand) else {
                return .compares(order, values(operand, kind)[0])
            }
            return .comparesDigits(order, number)
        }
        switch word {
        case "eq", "neq":
            let values = values(operand, kind)
            return values.count == 1 ? .equals(values[0]) : .among(values)
        case "in": return .among(try items(operand).flatMap { values($0, kind) })
        case "like": return .matches(operand, ignoresCase: false)
        case "ilike": return .matches(operand, ignoresCase: true)
        case "match": return .contains(try Pattern(operand))
        case "is":
            if operand == "null" { return .isNull }
            if operand == "invalid" { return .isInvalid }
            if let flag = Bool(operand) { return .equals(.bool(flag)) }
            throw QueryError("'is' takes null, true, false or invalid")
        default:
            throw QueryError(
                "unknown operator '\(word)'; use eq, neq, lt, lte, gt, gte, in, is, like, ilike, match or not"
            )
        }
    }

    /// Splits `(a,"b,c",d)`. The items keep their quotes.
    private static func items(_ text: String) throws(QueryError) -> [String] {
        guard text.utf8.first == UInt8(ascii: "("), text.utf8.last == UInt8(ascii: ")") else {
            throw QueryError("expected a list such as (one,two)")
        }
        let inner = String(Substring(text.utf8.dropFirst().dropLast()))
        let items = inner.isEmpty ? [] : try split(inner)
        guard items.count <= valuesMax else {
            throw QueryError("a list can have at most \(valuesMax) values")
        }
        return items
    }

    private static func split(_ text: String) throws(QueryError) -> [String] {
        guard let parts = text.splitOutsideQuotes(at: ",") else {
            throw QueryError("'\(text)': unterminated quote")
        }
        return parts
    }

    /// The values that a word may stand for. Without a declared type, `5` and `true` are also text.
    private static func values(_ word: String, _ kind: IndexDefinition.Kind) -> [Scalar] {
        if let text = word.unquoted { return [.text(text)] }
        guard kind == .any else {
            let cell = Cell(.text(word), as: kind)
            return [cell.shape == .invalid ? .text(word) : cell.value]
        }
        if let flag = Bool(word) { return [.text(word), .bool(flag)] }
        return Scalar(decimal: word).map { [$0, .text(word)] } ?? [.text(word)]
    }

    /// Reads `price.desc,name`.
    package static func orders(_ text: String) throws(QueryError) -> [Query.Order] {
        let parts = try split(text)
        guard parts.count <= Query.ordersMax else {
            throw QueryError("a query can sort by at most \(Query.ordersMax) fields")
        }
        return try parts.map { part throws(QueryError) in
            var words = part.splitOutsideQuotes(at: ".") ?? [part]
            let isDirected = words.count > 1 && ["asc", "desc"].contains(words.last)
            let direction = isDirected ? words.removeLast() : nil
            return try QueryReader.order(try .parse(words.joined(separator: ".")), direction)
        }
    }

    /// Parses `name,price`, and drops duplicates.
    package static func paths(
        _ text: String, atMost limit: Int = Query.fieldsMax
    ) throws(QueryError) -> [FieldPath] {
        let paths = try split(text).map(FieldPath.parse).distinct
        guard paths.count <= limit else {
            throw QueryError("too many fields; the limit is \(limit)")
        }
        return paths
    }
}
