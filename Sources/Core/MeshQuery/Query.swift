// SPDX-License-Identifier: Apache-2.0

/// A query over the JSON records of one namespace: a filter, a text search, a join and a page.
///
/// `QueryReader` parses it from JSON and `QueryParameters` from a URL; `MeshIndex` executes it.
/// Unless it permits a scan, every field that it filters, sorts or counts by must be indexed.
package struct Query: Hashable, Sendable {
    /// The maximum number of records in one page.
    package static let limitMax = 1000
    /// The most rows that a page token skips.
    package static let offsetMax = 100_000
    package static let fieldsMax = 64
    /// The maximum number of facets, and of values returned for each.
    package static let facetsMax = 8
    package static let facetValuesMax = 100
    package static let ordersMax = 4

    /// The sites whose records are searched. Records that all sites share are always included.
    package enum Sites: Hashable, Sendable {
        case one(String)
        case all
    }

    package struct Order: Hashable, Sendable {
        package let path: FieldPath
        package let descends: Bool

        package init(_ path: FieldPath, descends: Bool = false) {
            self.path = path
            self.descends = descends
        }

        var description: String { "\(path)\(descends ? ".desc" : "")" }
    }

    /// The key of another record, made from a field: `{sku}`, or `price/{sku}/eur`.
    package struct KeyTemplate: Hashable, Sendable {
        package let prefix: String
        package let path: FieldPath
        package let suffix: String

        /// Returns nil unless the text has exactly one field path in braces.
        package init?(_ text: String) {
            let parts = text.split(separator: "{", omittingEmptySubsequences: false)
            guard parts.count == 2 else { return nil }
            let rest = parts[1].split(separator: "}", omittingEmptySubsequences: false)
            guard rest.count == 2, let path = FieldPath(rest[0]), path != .value else { return nil }
            (prefix, self.path, suffix) = (String(parts[0]), path, String(rest[1]))
        }
    }

    /// An inner join with the records of another namespace, by their key.
    package struct Join: Hashable, Sendable {
        package let namespace: String
        package let key: KeyTemplate
        /// The filter on the joined record. Records without a matching one are left out.
        package let condition: Condition
    }

    /// Permission to read the records themselves if no index covers the query.
    package enum Scan: Hashable, Sendable {
        case start
        case resume(token: String)

        /// Reads `true` or a token; nil for `false`.
        static func parse(_ text: String) throws(QueryError) -> Scan? {
            if let flag = Bool(text) { return flag ? .start : nil }
            guard text.utf8.count == 32, text.allSatisfy(\.isHexDigit) else {
                throw QueryError(
                    "scan must be true, false or the 'resume' of the previous response, not '\(text)'"
                )
            }
            return .resume(token: text)
        }
    }

    package let namespace: String
    package var condition = Condition.matchAll
    /// The full-text search, as the user typed it.
    package var text: String?
    package var join: Join?
    package var orders: [Order] = []
    /// The fields to return; empty for the whole value.
    package var fields: [FieldPath] = []
    /// Whether the result includes values, and not only keys and entity tags.
    package var hasValues: Bool = true
    package var limit = 20
    package var page = PageToken()
    /// The fields for which the result counts the matches by value.
    package var facets: [FieldPath] = []
    package var wantsTotal = false
    package var sites: Sites
    package var scan: Scan?
    /// The key prefix outside which no record may influence the response; nil if any record may.
    package var confinement: [UInt8]?

    package init(_ namespace: String, at sites: Sites) {
        self.namespace = namespace
        self.sites = sites
    }

    package var namespaces: [String] { [namespace] + (join.map { [$0.namespace] } ?? []) }

    /// The same query for a client that may read only the keys that the condition selects.
    package var confined: Query {
        var query: Query = self
        query.confinement = condition.keyPrefix
        // Relevance reveals how often a word occurs in all records. A scan never ranks.
        if text != nil, orders.isEmpty, scan == nil { query.orders = [Order(.key)] }
        return query
    }

    /// What it does with the fields of its own namespace.
    package var uses: [FieldUse] {
        condition.uses + orders.map { FieldUse($0.path, .sort) }
            + facets.map { FieldUse($0, .facet) }
            + (join.map { [FieldUse($0.key.path, .joinKey)] } ?? [])
    }

    /// The parts of a query that the index of a namespace does not cover.
    package struct Missing: Error {
        package let namespace: String
        package let uses: [FieldUse]
        package let needsText: Bool

        package init?(
            _ namespace: String, uses: [FieldUse], wantsText: Bool, in definition: IndexDefinition?
        ) {
            self.namespace = namespace
            let index: IndexDefinition = definition ?? IndexDefinition(fields: [])
            self.uses = uses.filter { index.kind(of: $0.path) == nil }
            needsText = wantsText && index.texts.isEmpty
            if self.uses.isEmpty, !needsText { return nil }
        }

        /// Each field once, in the order of use.
        package var fields: [FieldPath] { uses.map(\.path).distinct }
    }

    /// Whether an index gives the same result as a scan, with less work.
    ///
    /// That is not so for a text search, because an index searches only some fields, nor for a
    /// listing by key or time, because records are stored in key order and the newest are cached.
    package func benefits(from definition: IndexDefinition) -> Bool {
        let isListing: Bool = uses.allSatisfy { use in
            if case .begins? = use.test { return use.path == .key }
            return (use.path == .key || use.path == .written) && use.purpose == .sort
        }
        return text == nil && (wantsTotal || !isListing)
            && Missing(namespace, uses: uses, wantsText: false, in: definition) == nil
    }

    /// Throws `Missing` unless the indexes cover the query.
    package func check(_ definition: (String) throws -> IndexDefinition?) throws {
        let own = try definition(namespace)
        if let missing = Missing(namespace, uses: uses, wantsText: text != nil, in: own) {
            throw missing
        }
        guard let join else { return }
        let (uses, other) = (join.condition.uses, try definition(join.namespace))
        if let missing = Missing(join.namespace, uses: uses, wantsText: false, in: other) {
            throw missing
        }
    }
}

extension Array where Element: Hashable {
    /// The first occurrence of each element.
    var distinct: [Element] {
        var seen: Set<Element> = []
        return filter { seen.insert($0).inserted }
    }
}

/// An invalid or too expensive query or schema, with a message for its author.
package struct QueryError: Error, Equatable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}
