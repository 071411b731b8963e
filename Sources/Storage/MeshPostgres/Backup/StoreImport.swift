// SPDX-License-Identifier: Apache-2.0

internal import MeshRules
internal import MeshStore

/// Loads the tables of a backup into a store that does not exist yet.
enum StoreImport {
    static func load(from folder: String, in transaction: Transaction) throws {
        try TablePart.forEach(in: folder) { try insert($0, in: transaction) }
        let store: SQL = transaction.store
        transaction.queue("UPDATE holdfast.store SET holder = NULL WHERE store = \(store)")
        // The original store may have run on after the backup, so drop two rows of the metadata
        // table `mark`. With a stale `HistoryGaps`, a counter could be corrected twice for one
        // duplicated increment. With a stale `SeriesAllocator`, serial numbers could be repeated.
        transaction.queue(
            """
            DELETE FROM holdfast.mark
            WHERE store = \(store) AND name IN
            (\(Array(HistoryGaps.metadataKey.utf8)), \(Array(SeriesAllocator.headerKey.utf8)))
            """)
    }

    private static func insert(_ part: TablePart, in transaction: Transaction) throws {
        let known: [TableColumn] =
            Schema.tables.contains(part.table)
            ? try TableColumn.all(of: part.table, in: transaction) : []
        let columns: [TableColumn] = part.columns.compactMap { name in
            known.first { $0.name == name }
        }
        guard !known.isEmpty, columns.count == part.columns.count else {
            throw StoreError.unusable(
                "the backup's table '\(part.table)' does not match this version's schema; use the version that made the backup"
            )
        }
        let arrays: [SQL] = columns.enumerated().map { index, column in
            "\(cells: part.rows.map { $0[index] }, of: column.type)"
        }
        _ = try transaction.rows(
            """
            INSERT INTO holdfast.\(identifier: part.table)(store, \(SQL.list(columns.map(\.sql))))
            SELECT \(transaction.store), * FROM unnest(\(SQL.list(arrays)))
            """)
    }
}
