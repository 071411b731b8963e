// SPDX-License-Identifier: Apache-2.0

/// A table whose header has been found. Its rows can be read any number of times.
package struct Table {
    package let header: Header
    private let candidate: TableCandidate

    package var origin: TableCandidate.Origin { candidate.origin }
    package var isSheet: Bool { if case .sheet = origin { true } else { false } }

    init(_ candidate: TableCandidate, header: Header) throws(TableError) {
        var seen: Set<[UInt8]> = []
        if let twice = header.columns.first(where: { !seen.insert(Array($0.name.utf8)).inserted }) {
            throw TableError("duplicate column '\(twice.name)'", line: header.row.line)
        }
        self.candidate = candidate
        self.header = header
    }

    package func rows(warnings: Warnings) throws -> DataRows {
        if header.titleCount > 0 {
            warnings.add(
                "this line is the header; rows skipped above it: \(header.titleCount)",
                line: header.row.line)
        }
        if header.columns.contains(where: \.name.isEmpty) {
            warnings.add("a column has values but no name", line: header.row.line)
        }
        return DataRows(try candidate.open(warnings), of: self, warnings: warnings)
    }
}

/// The data rows of a table, without titles, blank rows, repeated headers and a final total.
package final class DataRows {
    private static let totalLabels = [
        "total", "totals", "grand total", "sum", "summe", "gesamt", "totaal", "totale",
    ]

    private let reader: any RowReader
    private let header: Header
    private let isSheet: Bool
    private let warnings: Warnings
    private let named: Set<Int>
    /// The result of reading beyond a row that may be a total.
    private var lookahead: Result<Row, any Error>?

    fileprivate init(_ reader: any RowReader, of table: Table, warnings: Warnings) {
        self.reader = reader
        self.warnings = warnings
        (header, isSheet) = (table.header, table.isSheet)
        named = Set(header.columns.map(\.index))
    }

    /// Replaces `row` with the next one. Returns false at the end.
    package func read(into row: inout Row) throws -> Bool {
        guard try readFilled(into: &row) else { return false }
        if isLabelledTotal(row) {
            var next = Row()
            do {
                if try readFilled(into: &next) { lookahead = .success(next) }
            } catch { lookahead = .failure(error) }
            if lookahead == nil {
                if hasOnlySums(row) {
                    warnings.add("the last row is a total and was skipped", line: row.line)
                    return false
                }
                warnings.add("the last row may be a total, but was read as data", line: row.line)
            }
        }
        try checkShape(of: row)
        return true
    }

    private func readFilled(into row: inout Row) throws -> Bool {
        if let result = lookahead {
            lookahead = nil
            row = try result.get()
            return true
        }
        while try reader.read(into: &row) {
            if row.line <= header.row.line || row.isBlank { continue }
            guard header.columns.count > 1, row.bytes == header.row.bytes else { return true }
            warnings.add("a repetition of the header was skipped", line: row.line)
        }
        return false
    }

    private func isLabelledTotal(_ row: Row) -> Bool {
        guard let index = (0..<row.count).first(where: { !row[$0].isEmpty }),
            row[index].first?.isLetter == true
        else { return false }
        let label = row[index].prefix { $0 != UInt8(ascii: ":") }
        return Self.totalLabels.contains(where: label.matches)
    }

    /// Whether the row has gaps, and nothing but numbers after its label.
    private func hasOnlySums(_ row: Row) -> Bool {
        let values = (0..<row.count).map { row[$0] }.filter { !$0.isEmpty }.dropFirst()
        return !values.isEmpty && row.filledCount < header.columns.count
            && values.allSatisfy { value in
                DecimalMark.allCases.contains { NumberText(value, mark: $0) != nil }
            }
    }

    private func checkShape(of row: Row) throws(TableError) {
        let width = header.row.count
        if row.count == width, named.count == width { return }
        // An unquoted separator shifts the values, so even an empty extra field is an error,
        // unless every row has it.
        let isShort = row.count <= header.columns.last?.index ?? 0
        let isLong = row.count > width && row.count != header.commonWidth
        let stray = (0..<row.count).first { !named.contains($0) && !row[$0].trimmed.isEmpty }
        if !isSheet, isShort || isLong || (stray ?? 0) >= width {
            throw TableError("expected \(width) fields, found \(row.count)", line: row.line)
        }
        if let stray {
            throw TableError(
                "\(row[stray].quoted) is in column \(stray + 1), which has no name in the header",
                line: row.line)
        }
    }
}
