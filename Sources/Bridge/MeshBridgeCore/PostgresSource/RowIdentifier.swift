// SPDX-License-Identifier: Apache-2.0

/// Identifies a row that has no valid address, equally in a snapshot and in the stream, so that its
/// next change finds its dead letter.
///
/// The address's columns are unique unless one is NULL. Only `REPLICA IDENTITY FULL` allows that,
/// so the stream then also has the old primary key. Without one, the selected columns are used.
struct RowIdentifier: Sendable {
    /// The selected columns, followed by any others that identify a row.
    let columns: [SourceTable.Column]
    private let addressIndexes: [Int]
    private let keyIndexes: [Int]
    private let separators: [UInt8]
    private let trimmingEncoder: RowEncoder
    private let paddingEncoder: RowEncoder
    private let keyEncoder: RowEncoder

    init(
        _ table: SourceTable, selection: [SourceTable.Column], mapping: Mapping,
        trimmed: Set<String>
    ) {
        let addressFields: Set<String> = mapping.addressFields
        let keyFields: Set<String> = mapping.keyFields
        let primaryKey: Set<String>? = table.uniqueIndexes.first { index in
            index.isPrimary && index.columns.isSubset(of: table.columns.map(\.name))
                && table.partitions.allSatisfy { index.columns.isSubset(of: $0.identity) }
        }?.columns
        let unselected: Set<String> = (primaryKey ?? []).subtracting(selection.map(\.name))
        columns = selection + table.columns.filter { unselected.contains($0.name) }
        addressIndexes = selection.indices.filter { addressFields.contains(selection[$0].name) }
        keyIndexes = selection.indices.filter { keyFields.contains(selection[$0].name) }
        separators = mapping.key.separators
        trimmingEncoder = RowEncoder(columns, only: addressFields, trimmed: trimmed)
        paddingEncoder = RowEncoder(
            columns, only: addressFields, trimmed: trimmed.subtracting(keyFields))
        keyEncoder = RowEncoder(columns, only: primaryKey)
    }

    func id(of row: [ColumnValue]) -> String {
        let hasNull: Bool = addressIndexes.contains { row[$0] == .null }
        return Fingerprint.of([], body: hasNull ? keyEncoder.json(row) : addressJSON(of: row))
    }

    /// A key keeps its padding if a value contains a separator. Otherwise the rows (`A-B`, `C`) and
    /// (`A`, `B-C`) would share one.
    func addressJSON(of row: [ColumnValue]) -> [UInt8] {
        let isAmbiguous: Bool = keyIndexes.contains { index in
            guard case .text(let text) = row[index] else { return false }
            return separators.contains(where: text.contains)
        }
        return (isAmbiguous ? paddingEncoder : trimmingEncoder).json(row)
    }
}
