// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Parses a JSON query, whose selector uses the operators of CouchDB's Mango language. The article
/// `Queries` specifies the format.
package struct QueryReader {
    private var json: StrictJSON
    private var size: QuerySize = QuerySize()

    private static let depthMax = 16
    /// The maximum number of conditions on one level of a selector, and of values in `$in`.
    private static let partsMax = 64
    private static let valuesMax = 200

    private init(json: StrictJSON) { self.json = json }

    /// - Parameter site: the site to search if the query names none.
    package static func query(
        _ bytes: [UInt8], of namespace: String, at site: String
    ) throws -> Query {
        try StrictJSON.check(bytes)
        var reader = QueryReader(json: try StrictJSON(bytes))
        let query: Query = try reader.query(Query(namespace, at: .one(site)))
        try QuerySize.check(query)
        return query
    }

    private mutating func query(_ empty: Query) throws -> Query {
        var query = empty
        var members = try json.beginObject()
        while let name = try json.nextMember(&members) {
            switch name {
            case "selector": query.condition = try selector()
            case "text": query.text = try json.text()
            case "join": query.join = try join()
            case "sort": query.orders = try list(atMost: Query.ordersMax) { try $0.order() }
            case "fields": query.fields = try paths(atMost: Query.fieldsMax)
            case "facets": query.facets = try paths(atMost: Query.facetsMax)
            case "limit":
                query.limit = Int(clamping: try json.integer())
                guard (1...Query.limitMax).contains(query.limit) else {
                    throw QueryError("limit must be 1 to \(Query.limitMax)")
                }
            case "page": query.page = try PageToken(parsing: try json.text())
            case "total": query.wantsTotal = try json.bool()
            case "site": query.sites = try Self.sites(try json.text())
            case "values": query.hasValues = try json.bool()
            case "scan": query.scan = try Query.Scan.parse(try Scalar(reading: &json).plainText)
            default:
                throw QueryError(
                    """
                    unknown member '\(name)'; a query has selector, text, join, sort, fields, \
                    facets, limit, page, total, site, values and scan
                    """)
            }
        }
        return query
    }

    /// Parses a site name, or `*` for all sites whose records this server stores.
    package static func sites(_ text: String) throws(QueryError) -> Query.Sites {
        if text == "*" { return .all }
        guard Name.isValid(text) else { throw QueryError("'\(text)' is not a valid site name") }
        return .one(text)
    }

    private mutating func list<T>(
        atMost limit: Int, _ read: (inout QueryReader) throws -> T
    ) throws -> [T] {
        var (all, elements): ([T], StrictJSON.Elements) = ([], try json.beginArray())
        while try json.nextElement(&elements, atMost: limit) { all.append(try read(&self)) }
        return all
    }

    private mutating func paths(atMost limit: Int) throws -> [FieldPath] {
        try list(atMost: limit) { try $0.path() }.distinct
    }

    private mutating func path() throws -> FieldPath { try .parse(try json.text()) }

    /// Parses `"price"` or `{"price":"desc"}`.
    private mutating func order() throws -> Query.Order {
        guard json.kind == .object else { return try Self.order(try path(), nil) }
        var members = try json.beginObject()
        guard let name = try json.nextMember(&members) else {
            throw QueryError("sort: an object must name a field")
        }
        let order = try Self.order(try .parse(name), try json.text())
        guard try json.nextMember(&members) == nil else {
            throw QueryError("sort: each object must have exactly one field")
        }
        return order
    }

    package static func order(
        _ path: FieldPath, _ direction: String?
    ) throws(QueryError) -> Query.Order {
        guard path.list == nil else {
            throw QueryError(
                "sort: cannot sort by '\(path)', because it has several values per record")
        }
        switch direction {
        case nil, "asc": return Query.Order(path)
        case "desc": return Query.Order(path, descends: true)
        case .some(let other):
            throw QueryError("sort: the direction must be asc or desc, not '\(other)'")
        }
    }

    private mutating func join() throws -> Query.Join {
        var (namespace, key, condition): (String?, Query.KeyTemplate?, Condition) = (
            nil, nil, .matchAll
        )
        var members = try json.beginObject()
        while let name = try json.nextMember(&members) {
            switch name {
            case "namespace": namespace = try json.text()
            case "key":
                let text = try json.text()
                key = Query.KeyTemplate(text)
                if key == nil {
                    throw QueryError("join: '\(text)' is not a key template such as {sku}")
                }
            case "selector": condition = try selector()
            default: throw QueryError("join: unknown member '\(name)'")
            }
        }
        guard let namespace, let key, Name.isValidNamespace(namespace) else {
            throw QueryError("join: namespace and key are required")
        }
        return Query.Join(namespace: namespace, key: key, condition: condition)
    }

    // MARK: Selectors

    static func selector(_ bytes: [UInt8]) throws -> Condition {
        try StrictJSON.check(bytes)
        var reader = QueryReader(json: try StrictJSON(bytes))
        return try reader.selector()
    }

    private mutating func selector() throws -> Condition { try object(depth: 0) }

    /// Parses a selector object as the conjunction of its field conditions and logical operators.
    private mutating func object(depth: Int) throws -> Condition {
        guard depth < Self.depthMax else { throw QueryError("the selector is nested too deeply") }
        var (parts, members) = ([Condition](), try json.beginObject())
        while let name = try json.nextMember(&members) {
            guard parts.count < Self.partsMax else {
                throw QueryError("the selector is too long")
            }
            switch name {
            case "$and": parts.append(.all(try conditions(depth)))
            case "$or":
                // As in CouchDB, an empty list restricts nothing.
                let options = try conditions(depth)
                parts.append(options.isEmpty ? .matchAll : .any(options))
            case "$nor": parts.append(.not(.any(try conditions(depth))))
            case "$not": parts.append(.not(try object(depth: depth + 1)))
            case _ where name.hasPrefix("$"): throw QueryError("'\(name)' is not allowed here")
            default: parts.append(try field(try .parse(name), depth: depth))
            }
        }
        return parts.count == 1 ? parts[0] : .all(parts)
    }

    private mutating func conditions(_ depth: Int) throws -> [Condition] {
        try list(atMost: Self.partsMax) { try $0.object(depth: depth + 1) }
    }

    private mutating func field(_ path: FieldPath, depth: Int) throws -> Condition {
        guard json.kind == .object else { return .field(path, .equals(try scalar())) }
        var (parts, members) = ([Condition](), try json.beginObject())
        while let name = try json.nextMember(&members) {
            switch name {
            case "$eq": parts.append(.field(path, .equals(try scalar())))
            case "$ne": parts.append(.not(.field(path, .equals(try scalar()))))
            case "$lt": parts.append(.field(path, .compares(.less, try bound())))
            case "$lte": parts.append(.field(path, .compares(.atMost, try bound())))
            case "$gt": parts.append(.field(path, .compares(.more, try bound())))
            case "$gte": parts.append(.field(path, .compares(.atLeast, try bound())))
            case "$in": parts.append(.field(path, .among(try scalars())))
            case "$nin": parts.append(.not(.field(path, .among(try scalars()))))
            case "$exists": parts.append(.field(path, .exists(try json.bool())))
            case "$beginsWith": parts.append(.field(path, .begins(try json.text())))
            case "$regex":
                let pattern = try Pattern(try json.text())
                try size.add(pattern)
                parts.append(.field(path, .contains(pattern)))
            case "$not": parts.append(.not(try field(path, depth: depth + 1)))
            case "$elemMatch":
                guard path.list == nil else {
                    throw QueryError("$elemMatch cannot be nested inside an array")
                }
                let inner =
                    try testsElementsDirectly()
                    ? try field(FieldPath(list: nil, names: []), depth: depth + 1)
                    : try object(depth: depth + 1)
                guard !inner.uses.isEmpty, inner.uses.allSatisfy({ $0.path.list == nil }) else {
                    throw QueryError("$elemMatch needs a condition, and cannot contain an array")
                }
                parts.append(.element(path.names, inner))
            case _ where name.hasPrefix("$"): throw QueryError("unknown operator '\(name)'")
            default:
                // A member that is not an operator names a nested field.
                let childPath = "\(path).\(name)"
                parts.append(try field(try .parse(childPath), depth: depth + 1))
            }
            guard parts.count <= Self.partsMax, depth < Self.depthMax else {
                throw QueryError("the selector is too long or nested too deeply")
            }
        }
        guard !parts.isEmpty else { throw Self.notScalar }
        return parts.count == 1 ? parts[0] : .all(parts)
    }

    /// Whether the next object tests list elements directly, as `{"$eq":"blue"}` does.
    private func testsElementsDirectly() throws -> Bool {
        var ahead = json
        var members = try ahead.beginObject()
        let first = try ahead.nextMember(&members)
        return first.map { $0.hasPrefix("$") && !["$and", "$or", "$nor", "$not"].contains($0) }
            ?? false
    }

    package static func scalars(_ json: inout StrictJSON) throws -> [Scalar] {
        var reader = QueryReader(json: json)
        defer { json = reader.json }
        return try reader.scalars()
    }

    private mutating func scalars() throws -> [Scalar] {
        try list(atMost: Self.valuesMax) { try $0.scalar() }
    }

    private static let notScalar = QueryError(
        "a field can be compared only with a string, a number, true, false or null")

    private mutating func scalar() throws -> Scalar {
        guard json.kind != .object, json.kind != .array else { throw Self.notScalar }
        return try Scalar(reading: &json)
    }

    /// Parses a range operand. An integer beyond 64 bits, which `Scalar` reads as text, becomes a
    /// `Double` so that it still compares as a number.
    private mutating func bound() throws -> Scalar {
        let (isNumber, value) = (json.kind == .number, try scalar())
        return isNumber && value.isText
            ? Double(value.plainText).map { .number($0) } ?? value : value
    }
}
