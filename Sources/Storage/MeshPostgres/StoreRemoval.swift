// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshStore
internal import MeshTrust

/// Deletes the rows of a server that has left the mesh, since later erasures cannot reach them.
package enum StoreRemoval {
    /// Returns the number of deleted rows. The lease row and the stored identity are kept, so that
    /// a standby learns that the server has left.
    package static func run(_ settings: PostgresSettings, for directory: DataDirectory) throws
        -> Int
    {
        try PostgresBackend(settings).checkSchema(in: directory)
        let node: NodeID = try directory.identity().certificate.node
        let count: Int = try PostgresFailure.translating {
            try Transaction.run(.write, on: ConnectionPool(settings, size: 1)) { transaction in
                // This throws if the store belongs to another server, as it may with a wrong URL.
                _ = try Standby.readLease(in: transaction, of: node, store: settings.store)
                guard try SharedIdentity.hasLeft(in: transaction) else {
                    throw StoreError.unusable(
                        "store \(settings.store) has no record of a departure, so its rows stay")
                }
                var count: Int = 0
                for table in Schema.tables where table != "store" {
                    count += try delete(from: table, in: transaction)
                }
                try transaction.commit()
                return count
            }
        }
        try directory.remoteStore.discardQueryIndex()
        try directory.remoteStore.set(.removeStore, to: false)
        return count
    }

    /// Deletes in batches, so that no statement outlasts the connection's timeout.
    private static func delete(from table: String, in transaction: Transaction) throws -> Int {
        let filter: SQL = table == "note" ? "AND kind <> \(LocalStateKind.identity.rawValue)" : ""
        let cursor = RowCursor(
            """
            SELECT ctid::text FROM holdfast.\(identifier: table)
            WHERE store = \(transaction.store) \(filter)
            """, batch: "4096", in: transaction)
        var count: Int = 0
        while let rows: [Row] = try cursor.next() {
            count += rows.count
            transaction.queue(
                """
                DELETE FROM holdfast.\(identifier: table)
                WHERE ctid = ANY(\(each: rows.map { $0.only.text })::tid[])
                """)
        }
        return count
    }
}
