// SPDX-License-Identifier: Apache-2.0

internal import MeshStore
internal import Synchronization

/// Reads all rows of a store from one snapshot, for a backup.
struct StoreExport: BackupSource {
    private final class Reader {
        /// A part ends with the batch that takes it past this size.
        private static let partByteCount: Int = 4 << 20

        private let transaction: Transaction
        private var tables: ArraySlice<String> = Schema.tables[...]
        private var open: (empty: TablePart, cursor: RowCursor)?

        init(_ lease: Lease) throws { transaction = try lease.snapshot() }

        func next() throws -> TablePart? {
            guard let (empty, cursor) = try open.take() ?? openNextTable() else { return nil }
            var (part, byteCount): (TablePart, Int) = (empty, 0)
            while byteCount < Self.partByteCount {
                guard let rows: [Row] = try cursor.next() else { return part }
                part.rows += rows.map(\.cells)
                for row in rows { byteCount += row.cells.reduce(0) { $0 + 1 + ($1?.count ?? 0) } }
            }
            open = (empty, cursor)
            return part
        }

        private func openNextTable() throws -> (empty: TablePart, cursor: RowCursor)? {
            guard let table: String = tables.popFirst() else { return nil }
            let columns: [TableColumn] = try TableColumn.all(of: table, in: transaction)
            let query: SQL = """
                SELECT \(SQL.list(columns.map(\.sql))) FROM \(transaction.overlay.merged(table)) t
                WHERE store = \(transaction.store)
                """
            return (
                TablePart(table: table, columns: columns.map(\.name)),
                RowCursor(query, batch: "128", in: transaction)
            )
        }
    }

    let lease: Lease

    func snapshot() throws -> StorageSnapshot? {
        try PostgresFailure.translating {
            let reader = Mutex(try Reader(lease))
            return .tables {
                try PostgresFailure.translating { try reader.withLock { try $0.next() } }
            }
        }
    }
}
