// SPDX-License-Identifier: Apache-2.0

internal import MeshQuery

/// What a scan needs of each record to answer a query.
final class ScanPlan: Sendable {
    enum SortSource {
        case key, site, writeTime
        /// A position in `FieldExtractor.fields`.
        case field(Int)
    }

    /// The schema of an index that would cover the query.
    let tables: IndexTables
    let search: SubstringSearch
    /// Whether the query uses more of a record than its key, site and time.
    let readsFields: Bool
    /// Whether the condition can reject a record under its key prefix.
    let isFiltered: Bool
    let wantsTotal: Bool
    let orders: [(source: SortSource, descends: Bool)]
    /// The last row of the previous page.
    let start: SortKey?

    /// - Parameter declared: The namespace's index, if any, which supplies field types and locale.
    /// - Parameter audience: Which sites replicate the namespace.
    init(_ query: Query, declared: IndexDefinition?, audience: String) throws {
        let paths: Set<FieldPath> = Set(query.uses.map(\.path))
        let metadata: [IndexDefinition.Field] = IndexDefinition.metadata.filter {
            paths.contains($0.path) && declared?.declares($0.path) != true
        }
        let members: Set<FieldPath> = paths.subtracting(metadata.map(\.path))
        let fields: [IndexDefinition.Field] = members.filter { !$0.isBuiltIn }.map { path in
            .init(path, declared?.kind(of: path) ?? .any)
        }
        guard fields.count <= IndexDefinition.fieldsMax else {
            throw QueryError("a scan can use at most \(IndexDefinition.fieldsMax) fields")
        }
        let tables = IndexTables(
            number: 0, IndexDefinition(fields: fields, locale: declared?.locale),
            audience: audience, metadata: metadata)
        let columns: [FieldPath] = tables.extractor.fields.map(\.path)
        var header: [FieldPath: SortSource] = [.key: .key, .site: .site]
        if !members.contains(.written) { header[.written] = .writeTime }
        self.tables = tables
        search = try SubstringSearch(query.text ?? "")
        readsFields = !paths.isSubset(of: header.keys)
        isFiltered = !query.condition.matchesAll(under: query.condition.keyPrefix)
        wantsTotal = query.wantsTotal
        orders = try query.orders.map { order in
            let field: SortSource? = columns.firstIndex(of: order.path).map { .field($0) }
            guard let source = header[order.path] ?? field else {
                throw QueryError("cannot sort by '\(order.path)'")
            }
            return (source, order.descends)
        }
        // SQL converts the values of a token that was issued before a field's type changed.
        let cursor: [Scalar] = query.page.cursor?.values ?? []
        let hasFieldTypes: Bool = zip(query.orders, cursor).allSatisfy { order, value in
            Cell(value, as: tables.column(of: order.path, in: "d")?.field.kind ?? .any).value
                == value
        }
        start = hasFieldTypes && cursor.count == query.orders.count + 3 ? SortKey(row: cursor) : nil
    }

    /// Whether the query only lists records from the newest to the oldest.
    var isNewestFirst: Bool {
        guard orders.count == 1, case (.writeTime, true) = orders[0] else { return false }
        return !isFiltered && !wantsTotal && search.isEmpty
    }
}

/// A row's position in a result. Rows that differ only in their site or log entry share one.
struct SortKey: Sendable {
    /// One value for each of `ScanPlan.orders`.
    let values: [Scalar]
    let key: [UInt8]
}

extension SortKey {
    /// - Parameter row: The sort values, and then the key, the site and the entry.
    init?(row: [Scalar]) {
        guard case .text(let key)? = row.suffix(3).first else { return nil }
        self.init(values: row.dropLast(3), key: Array(key.utf8))
    }
}
