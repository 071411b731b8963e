// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

/// A source's queries about its table, on a connection that other sources may use too.
struct SourceDatabase {
    struct CurrentRow {
        let values: [ColumnValue]
        /// The transaction that changed the row last.
        let writer: UInt32
        let walEnd: LSN
    }

    let connection: PostgresConnection
    let settings: PostgresSourceSettings
    let names: ReplicationNames
    let mapping: Mapping

    func requirements() throws -> SourceRequirements {
        let catalog: SourceCatalog = try connection.decode(
            CatalogQuery.source, text: settings.schema, settings.table, names.publication)
        return try SourceRequirements(catalog, settings: settings, mapping: mapping)
    }

    /// Reads the table's definition, after publishing the table if necessary.
    func prepare() throws -> RowMapper {
        let requirements: SourceRequirements = try requirements()
        guard let setup = requirements.setup else {
            return RowMapper(requirements.table, settings: settings, mapping: mapping)
        }
        try connection.run(setup)
        return try mapper()
    }

    func requireUnchanged(_ known: RowMapper) throws {
        guard try mapper().version == known.version else { throw SnapshotNeeded.definitionChanged }
    }

    /// Throws if the database was restored to a time before the snapshot. PostgreSQL forgets the
    /// outcome of a very old transaction, which is no sign of a restore.
    func requireHistory(of view: SnapshotView) throws {
        let sql = """
            SELECT CASE WHEN $1::text::xid8 < pg_snapshot_xmax(pg_current_snapshot())
              THEN coalesce(pg_xact_status($1::text::xid8), 'aborted') END
            """
        guard try connection.query(sql, text: "\(view.marker)") == [["aborted"]] else {
            throw SnapshotNeeded.otherHistory
        }
    }

    /// Waits up to a second for the table's writers, and returns the barrier's LSN once they end.
    func pass(_ barrier: inout WriterBarrier) throws -> LSN? {
        let sql = """
            SELECT virtualtransaction FROM pg_locks JOIN pg_database d ON d.oid = database
            WHERE datname = current_database() AND relation = ANY ($1::text[]::oid[])
              AND granted AND mode IN ('RowExclusiveLock', 'AccessExclusiveLock')
            """
        let relations: [UInt8] = PostgresArray.text(barrier.relations) { "\($0)" }
        for _ in 0..<50 {
            let walEnd: LSN = try connection.decode("SELECT pg_current_wal_lsn() - '0/0'")
            let writers: Set<String> = Set(try connection.query(sql, [relations]).joined())
            if let start = barrier.observe(walEnd: walEnd, writers: writers) { return start }
            if !writers.isEmpty { try connection.run("SELECT pg_sleep(0.02)") }
        }
        return nil
    }

    /// Whether some session waits for a lock that a server process holds.
    func isBlocked(by process: String) throws -> Bool {
        let sql =
            "SELECT 1 FROM pg_locks WHERE NOT granted AND $1::text::int = ANY (pg_blocking_pids(pid))"
        return try !connection.query(sql, text: process).isEmpty
    }

    /// Whether queries see a streamed transaction yet. Until they do, it holds the lock on its id.
    /// That happens notably while its commit waits for a synchronous replica.
    func isVisible(transaction: UInt32) throws -> Bool {
        let sql =
            "SELECT 1 FROM pg_locks WHERE transactionid = $1::text::xid AND mode = 'ExclusiveLock'"
        return try connection.query(sql, text: "\(transaction)").isEmpty
    }

    func read(_ lookup: RowLookup, from table: SourceTable) throws -> CurrentRow? {
        let conditions = try lookup.identity.map { name, value in
            // Without its identity the row cannot be found, but a snapshot includes it.
            guard case .text(let text) = value else { throw SnapshotNeeded.incompleteRow }
            return
                " AND \(PostgresConnection.identifier(name)) = \(PostgresConnection.constant(text))"
        }
        let list: [String] = lookup.columns.map(PostgresConnection.identifier)
        let sql = """
            SELECT xmin, pg_current_wal_insert_lsn() - '0/0' AS lsn, \(list.joined(separator: ", "))
            FROM \(table.reference) WHERE tableoid = '\(lookup.relation)'\(conditions.joined())
            """
        guard let row = try connection.rows(sql, []).first else { return nil }
        guard let writer = try UInt32(row.text("xmin")), let end = try LSN(row.text("lsn")) else {
            throw BridgeError("PostgreSQL sent an invalid transaction id or WAL position")
        }
        let values: [ColumnValue] = row.cells[2...].map { $0.map { .text($0[...]) } ?? .null }
        return CurrentRow(values: values, writer: writer, walEnd: end)
    }

    func mapper() throws -> RowMapper {
        RowMapper(try requirements().table, settings: settings, mapping: mapping)
    }
}
