// SPDX-License-Identifier: Apache-2.0

internal import MeshStore

/// The table `mark`: named, unreplicated values that change in the same transaction as records.
struct MetadataTable {
    let session: Session

    func value(of name: String) -> Deferred<[UInt8]?> {
        session.queue(
            "SELECT value FROM holdfast.mark WHERE store = \(session.store) AND name = \(Array(name.utf8))"
        ).map { $0.first?.only.bytes }
    }

    /// Identifies this copy of the database by the cluster's ID, its timeline (the first 8 digits
    /// of a WAL file name) and the table's OID. A failover, a point-in-time recovery and a restored
    /// dump each change one of them.
    static func copyDescription(in transaction: Transaction) throws -> String {
        try transaction.rows(
            """
            SELECT concat_ws(' ', system_identifier, left(pg_walfile_name(pg_current_wal_lsn()), 8),
            'holdfast.mark'::regclass::oid) FROM pg_control_system()
            """
        ).map { $0.only.text }.joined()
    }

    /// Returns a hash per namespace that changes whenever an erasure of records completes there. It
    /// covers the entries `erased/SCOPE`, which `Eraser.confirm` writes. They all sort before
    /// `erased0`, because `0` follows `/` in ASCII.
    static func erasures(in transaction: Transaction) throws -> ErasureMarks {
        let rows: [Row] = try transaction.rows(
            """
            SELECT split_part(encode(substring(name FROM 8), 'escape'), '@', 1) AS namespace,
            sha256(string_agg(name || value, '' ORDER BY name)) AS hash FROM holdfast.mark
            WHERE store = \(transaction.store) AND name > 'erased/' AND name < 'erased0' GROUP BY 1
            """)
        return rows.reduce(into: [:]) { $0[$1["namespace"].text] = $1["hash"].bytes }
    }

    func set(_ name: String, to value: [UInt8]) {
        session.queue(
            """
            INSERT INTO holdfast.mark VALUES(\(session.store), \(Array(name.utf8)), \(value))
            ON CONFLICT (store, name) DO UPDATE SET value = excluded.value
            """)
    }
}
