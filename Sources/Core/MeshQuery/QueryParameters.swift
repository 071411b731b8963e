// SPDX-License-Identifier: Apache-2.0

/// Reads a query from the parameters of a URL.
package enum QueryParameters {
    package typealias Parameter = (name: String, value: String)

    /// The parameters of a plain list.
    package static let listNames = ["site", "prefix", "after", "limit", "values"]
    /// The parameters that turn a list into a query, besides filters.
    package static let queryNames = ["order", "select", "text", "facets", "total", "page", "scan"]

    /// A parameter that the API reports with an error code of its own.
    package enum Failure: Error {
        case unknown(name: String, value: String)
        case limit(String)
        case values(String)
    }

    /// Whether the value has the form `operator.operand`.
    package static func resemblesFilter(_ parameter: Parameter) -> Bool {
        parameter.value.utf8.contains(UInt8(ascii: "."))
            && (try? FilterReader.condition(parameter.name, parameter.value) { _ in nil }) != nil
    }

    /// Whether a parameter may repeat an option's name because its value can only be a filter. For
    /// example, `total=gt.5` filters the field `total`, and may appear beside `total=true`.
    package static func mayRepeat(_ parameter: Parameter) -> Bool {
        ["limit", "values", "total", "page", "scan"].contains(parameter.name)
            && resemblesFilter(parameter)
    }

    /// Whether a parameter is a filter, even if its field has the name of an option.
    ///
    /// `site=eq.north` is a filter. `site=lt.vilnius` names a site, unless `site` is an indexed
    /// field.
    package static func isFilter(_ parameter: Parameter, _ definition: IndexDefinition?) -> Bool {
        guard (listNames + queryNames).contains(parameter.name) else { return true }
        if mayRepeat(parameter), queryNames.contains(parameter.name) { return true }
        let isIndexed = definition?.kind(of: FieldPath(list: nil, names: [parameter.name])) != nil
        let isFreeText = ["prefix", "after", "text"].contains(parameter.name)
        let isEquality = ["eq.", "neq.", "in.("].contains { parameter.value.hasPrefix($0) }
        return (isIndexed || isEquality && !isFreeText) && resemblesFilter(parameter)
    }

    /// Applies the parameters to a query for all records.
    package static func apply(
        _ parameters: [Parameter], to query: inout Query, _ definition: IndexDefinition?
    ) throws {
        var parts: [Condition] = []
        var size = QuerySize()
        for (name, value) in parameters {
            switch isFilter((name, value), definition) ? nil : name {
            case "site": query.sites = try QueryReader.sites(value)
            case "prefix": parts.append(.field(.key, .begins(value)))
            case "after": throw QueryError("a query continues with 'page', not 'after'")
            case "limit":
                guard let limit = Int(value), (1...Query.limitMax).contains(limit) else {
                    throw Failure.limit(value)
                }
                query.limit = limit
            case "values":
                guard let flag = Bool(value) else { throw Failure.values(value) }
                query.hasValues = flag
            case "order": query.orders = try FilterReader.orders(value)
            case "select": query.fields = try FilterReader.paths(value)
            case "text": query.text = value
            case "facets": query.facets = try FilterReader.paths(value, atMost: Query.facetsMax)
            case "total":
                guard let flag = Bool(value) else {
                    throw QueryError("total must be true or false, not '\(value)'")
                }
                query.wantsTotal = flag
            case "page": query.page = try PageToken(parsing: value)
            case "scan": query.scan = try Query.Scan.parse(value)
            default:
                guard value.utf8.contains(UInt8(ascii: ".")) else {
                    throw Failure.unknown(name: name, value: value)
                }
                let part = try FilterReader.condition(name, value) { definition?.kind(of: $0) }
                if case .contains(let pattern)? = part.uses.first?.test { try size.add(pattern) }
                parts.append(part)
            }
        }
        query.condition = .all(parts)
        try QuerySize.check(query)
    }
}
