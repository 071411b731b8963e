// SPDX-License-Identifier: Apache-2.0

/// A question to the records of a namespace.
package struct Query: Hashable, Sendable {
    /// Most records of one answer.
    package static let limitMax = 1000
    /// The most rows that a page token skips.
    package static let offsetMax = 100_000
    /// Most fields that are wanted of a value.
    package static let fieldsMax = 64
    /// Most fields that are counted, and most values of each that are told.
    package static let facetsMax = 8
    package static let facetValuesMax = 100
    /// Most fields by which an answer is sorted.
    package static let ordersMax = 4

    /// Which sites' records: those that all share, and of others those of one site or of all that
    /// are here.
    package enum Sites: Hashable, Sendable {
        case one(String)
        case all
    }

    /// By what an answer is sorted.
    package struct Order: Hashable, Sendable {
        package let path: FieldPath
        package let descends: Bool

        /// Names both.
        package init(_ path: FieldPath, descends: Bool = false) {
            self.path = path
            self.descends = descends
        }

        var description: String { "\(path)\(descends ? ".desc" : "")" }
    }

    /// The key of another record, made from a field: `{sku}`, or `price/{sku}/eur`.
    package struct KeyTemplate: Hashable, Sendable {
        package let head: String
        package let path: FieldPath
        package let tail: String

        /// Reads it; nil where it does not name one field in braces.
        package init?(_ text: String) {
            let parts = text.split(separator: "{", omittingEmptySubsequences: false)
            guard parts.count == 2 else { return nil }
            let rest = parts[1].split(separator: "}", omittingEmptySubsequences: false)
            guard rest.count == 2, let path = FieldPath(rest[0]), path != .value else { return nil }
            (head, self.path, tail) = (String(parts[0]), path, String(rest[1]))
        }
    }

    /// Records of another namespace that belong to those that are found.
    package struct Join: Hashable, Sendable {
        package let namespace: String
        package let key: KeyTemplate
        /// What the other record has to be; a record without one is not found.
        package let condition: Condition

        /// Names all.
        package init(namespace: String, key: KeyTemplate, condition: Condition) {
            (self.namespace, self.key, self.condition) = (namespace, key, condition)
        }
    }

    /// Permission to read the records themselves if no index covers the query.
    package enum Scan: Hashable, Sendable {
        case start
        case resume(token: String)

        /// Reads `true` or a token; nil for `false`.
        static func parse(_ text: String) throws(QueryRefusal) -> Scan? {
            if let flag = Bool(text) { return flag ? .start : nil }
            guard text.utf8.count == 32, text.allSatisfy(\.isHexDigit) else {
                throw QueryRefusal(
                    "scan must be true, false or the 'resume' of the previous response, not '\(text)'"
                )
            }
            return .resume(token: text)
        }
    }

    package let namespace: String
    package var condition = Condition.nothing
    /// What the text is to hold, as it was typed.
    package var text: String?
    package var join: Join?
    package var orders: [Order] = []
    /// The fields that are wanted; none for the whole value.
    package var fields: [FieldPath] = []
    /// Whether the result includes values, and not only keys and entity tags.
    package var hasValues: Bool = true
    package var limit = 20
    package var page = PageToken()
    /// The fields of which it is counted how many records have each value.
    package var facets: [FieldPath] = []
    /// Whether all that is found is counted.
    package var wantsTotal = false
    package var sites: Sites
    package var scan: Scan?

    /// Asks for all.
    package init(_ namespace: String, at sites: Sites) {
        self.namespace = namespace
        self.sites = sites
    }

    /// The namespaces that it reads.
    package var namespaces: [String] { [namespace] + (join.map { [$0.namespace] } ?? []) }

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

        /// Nil if the definition covers everything.
        package init?(
            _ namespace: String, uses: [FieldUse], wantsText: Bool, in definition: IndexDefinition?
        ) {
            self.namespace = namespace
            self.uses = uses.filter { !$0.path.isBuiltIn && definition?.kind(of: $0.path) == nil }
            needsText = wantsText && definition?.texts.isEmpty ?? true
            if self.uses.isEmpty, !needsText { return nil }
        }

        /// Each field once, in the order of use.
        package var fields: [FieldPath] { uses.map(\.path).distinct }
    }

    /// Whether an index gives the result of a scan with less work.
    ///
    /// It searches only some fields, and the records are already stored in key order.
    package func benefits(from definition: IndexDefinition) -> Bool {
        let isListing: Bool = uses.allSatisfy { use in
            if case .begins? = use.test { return use.path == .key }
            return use.path == .key && use.purpose == .sort
        }
        return text == nil && (wantsTotal || !isListing)
            && Missing(namespace, uses: uses, wantsText: false, in: definition) == nil
    }

    /// Throws `Missing` unless the indexes cover the query.
    ///
    /// - Parameter definition: gives that of a namespace; nil where there is none.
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

/// Why a question is refused.
package struct QueryRefusal: Error, Equatable, CustomStringConvertible {
    package let description: String

    /// Says why.
    package init(_ description: String) { self.description = description }
}
