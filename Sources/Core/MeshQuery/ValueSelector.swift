// SPDX-License-Identifier: Apache-2.0

/// Applies a query's selector to a single JSON value, without an index.
///
/// It matches like an index whose fields have no types, except that text is ordered by its bytes.
package struct ValueSelector: Sendable {
    private let condition: Condition
    private let extractor: FieldExtractor

    package init(json: [UInt8]) throws {
        condition = try QueryReader.selector(json)
        if let path = condition.uses.map(\.path).first(where: \.isBuiltIn) {
            throw QueryError("'\(path)' exists only in queries of records")
        }
        extractor = FieldExtractor(IndexDefinition(fields: condition.paths.map { .init($0) }))
    }

    package var paths: Set<FieldPath> { condition.paths }

    /// Returns nil if the result depends on numbers that cannot be compared without rounding.
    package func matches(_ value: [UInt8]) -> Bool? {
        let matcher = RowMatcher { $0.utf8.lexicographicallyPrecedes($1.utf8) ? -1 : 1 }
        let verdict = matcher.verdict(of: condition, on: row(of: extractor.extract(value)))
        return verdict == .maybe ? nil : verdict == .yes
    }

    private func row(of extract: ExtractedFields) -> IndexedRow {
        var row = Self.row(fields: extractor.fields, cells: extract.fields)
        for (index, cell) in extract.implicitListValues {
            row.fields[extractor.fields[index].path]?.members.append(cell)
        }
        for (list, elements) in zip(extractor.lists, extract.elements) {
            row.lists[list.path] = elements.map { Self.row(fields: list.fields, cells: $0) }
        }
        return row
    }

    private static func row(fields: [IndexDefinition.Field], cells: [Cell]) -> IndexedRow {
        var row = IndexedRow()
        for (field, cell) in zip(fields, cells) {
            row.fields[field.path.inElement] = IndexedRow.Field(cell, kind: field.kind)
        }
        return row
    }
}
