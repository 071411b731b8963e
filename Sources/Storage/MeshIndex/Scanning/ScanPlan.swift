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
    /// The position of `_written_ms` among the fields.
    private let writeTimeField: Int?
    /// Whether the query uses a part of the JSON value.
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
        let fields: [IndexDefinition.Field] = paths.filter { !$0.isBuiltIn }.map { path in
            .init(path, declared?.kind(of: path) ?? (path == .written ? .number : .any))
        }
        guard fields.count <= IndexDefinition.fieldsMax else {
            throw QueryError("a scan can use at most \(IndexDefinition.fieldsMax) fields")
        }
        let tables = IndexTables(
            number: 0, IndexDefinition(fields: fields, locale: declared?.locale), audience: audience
        )
        let columns: [FieldPath] = tables.extractor.fields.map(\.path)
        var metadata: [FieldPath: SortSource] = [.key: .key, .site: .site]
        // `_written_ms` is the time of the write, unless the index declares a field of that name.
        if declared?.kind(of: .written) == nil { metadata[.written] = .writeTime }
        self.tables = tables
        search = try SubstringSearch(query.text ?? "")
        writeTimeField = metadata[.written] == nil ? nil : columns.firstIndex(of: .written)
        readsFields = !paths.isSubset(of: metadata.keys)
        isFiltered = !query.condition.matchesAll(under: query.condition.keyPrefix)
        wantsTotal = query.wantsTotal
        orders = try query.orders.map { order in
            let field: SortSource? = columns.firstIndex(of: order.path).map { .field($0) }
            guard let source = metadata[order.path] ?? field else {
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

    func fields(of body: [UInt8], writtenMs: Int64) -> ExtractedFields {
        var extract: ExtractedFields = tables.extractor.extract(body)
        if let writeTimeField {
            extract.fields[writeTimeField] = Cell(.integer(writtenMs), .plain)
            extract.implicitListValues.removeAll { $0.field == writeTimeField }
        }
        return extract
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
