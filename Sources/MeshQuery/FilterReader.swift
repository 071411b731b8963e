// SPDX-License-Identifier: Apache-2.0

/// Reads conditions from the parameters of a URL, with the operators of PostgREST: `price=lt.4000`.
package enum FilterReader {
    private static let valuesMax = 200

    /// Reads one parameter.
    ///
    /// - Parameters:
    ///   - name: the field.
    ///   - text: operator and operand: `eq.blue`, `not.in.(jeans,shirt)`.
    ///   - kind: what the index takes the field for: a number finds no text.
    package static func condition(
        _ name: String, _ text: String, kind: (FieldPath) -> IndexDefinition.Kind?
    ) throws(QueryRefusal) -> Condition {
        guard let path = FieldPath(name) else {
            throw QueryRefusal("'\(name)' is not a valid field path")
        }
        return try condition(path, text, kind: kind(path) ?? .any)
    }

    private static func condition(
        _ path: FieldPath, _ text: String, kind: IndexDefinition.Kind
    ) throws(QueryRefusal) -> Condition {
        let parts = text.split(separator: ".", maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.count == 2 else {
            throw QueryRefusal(
                "\(path)=\(text): the operator is missing; for equality, use \(path)=eq.\(text)")
        }
        let (word, operand) = (parts[0], String(parts[1]))
        func value() -> Scalar { scalars(operand, kind)[0] }
        func equality(_ values: [Scalar]) -> Condition {
            .field(path, values.count == 1 ? .equals(values[0]) : .among(values))
        }
        switch word {
        case "not": return .not(try condition(path, operand, kind: kind))
        case "eq": return equality(scalars(operand, kind))
        case "neq": return .not(equality(scalars(operand, kind)))
        case "lt": return .field(path, .compares(.less, value()))
        case "lte": return .field(path, .compares(.atMost, value()))
        case "gt": return .field(path, .compares(.more, value()))
        case "gte": return .field(path, .compares(.atLeast, value()))
        case "like": return .field(path, .matches(operand, ignoresCase: false))
        case "ilike": return .field(path, .matches(operand, ignoresCase: true))
        case "match": return .field(path, .contains(try Pattern(operand)))
        case "is":
            switch operand {
            case "null": return .field(path, .exists(false))
            case "true": return .field(path, .equals(.bool(true)))
            case "false": return .field(path, .equals(.bool(false)))
            default: throw QueryRefusal("\(path)=\(text): 'is' takes null, true or false")
            }
        case "in":
            let all = try items(operand).flatMap { scalars($0, kind) }
            return .field(path, .among(all))
        default:
            throw QueryRefusal(
                "\(path)=\(text): unknown operator '\(word)'; use eq, neq, lt, lte, gt, gte, in, is, like, ilike, match or not"
            )
        }
    }

    /// `(a,"b,c",d)`.
    private static func items(_ text: String) throws(QueryRefusal) -> [String] {
        guard text.hasPrefix("("), text.hasSuffix(")"), text.count >= 2 else {
            throw QueryRefusal("expected a list such as (one,two), not '\(text)'")
        }
        var (all, item, isQuoted) = ([String](), "", false)
        for character in text.dropFirst().dropLast() {
            switch character {
            case "\"": isQuoted.toggle()
            case "," where !isQuoted:
                all.append(item)
                item = ""
            default: item.append(character)
            }
        }
        guard !isQuoted else { throw QueryRefusal("'\(text)': unterminated quote") }
        all.append(item)
        guard all.count <= valuesMax else {
            throw QueryRefusal("a list can have at most \(valuesMax) values")
        }
        return all
    }

    /// What a text in a URL may mean: digits are a number, and text too where the index does not
    /// say which of both the field holds.
    private static func scalars(_ text: String, _ kind: IndexDefinition.Kind) -> [Scalar] {
        if text.count >= 2, text.hasPrefix("\""), text.hasSuffix("\"") {
            return [.text(String(text.dropFirst().dropLast()))]
        }
        guard kind != .text, let number = Double(text), number.isFinite else {
            return [.text(text)]
        }
        return kind == .number ? [.number(number)] : [.number(number), .text(text)]
    }

    /// Reads `price.desc,name`.
    package static func orders(_ text: String) throws(QueryRefusal) -> [Query.Order] {
        var orders: [Query.Order] = []
        for part in text.split(separator: ",", omittingEmptySubsequences: false) {
            let words = part.split(separator: ".", omittingEmptySubsequences: false)
            let isDirected = ["asc", "desc"].contains(words.last)
            let name = (isDirected ? words.dropLast() : words[...]).joined(separator: ".")
            guard let path = FieldPath(name) else {
                throw QueryRefusal("'\(part)' is not a valid field path")
            }
            orders.append(
                try QueryReader.order(path, isDirected ? words.last.map(String.init) : nil))
        }
        guard orders.count <= Query.ordersMax else {
            throw QueryRefusal("a query can sort by at most \(Query.ordersMax) fields")
        }
        return orders
    }

    /// Reads `name,price`; a field counts once.
    package static func paths(
        _ text: String, atMost most: Int = Query.fieldsMax
    ) throws(QueryRefusal) -> [FieldPath] {
        var paths: [FieldPath] = []
        for part in text.split(separator: ",", omittingEmptySubsequences: false) {
            guard let path = FieldPath(part) else {
                throw QueryRefusal("'\(part)' is not a valid field path")
            }
            if !paths.contains(path) { paths.append(path) }
            guard paths.count <= most else {
                throw QueryRefusal("too many fields; the limit is \(most)")
            }
        }
        return paths
    }
}
