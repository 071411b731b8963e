// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBridgeCore

/// A PostgreSQL source's SQL connection, as opposed to its replication connection. It reads the
/// catalog, and holds the advisory lock that keeps other bridges on standby.
final class SourceDatabase {
    struct CurrentRow {
        let values: [ColumnValue]
        /// The transaction that changed the row last.
        let writer: UInt32
        let walEnd: LSN
    }

    let connection: PostgresConnection
    let settings: PostgresSourceSettings
    let names: ReplicationNames
    private let mapping: Mapping

    init(_ settings: PostgresSourceSettings, names: ReplicationNames, mapping: Mapping) throws {
        (self.settings, self.names, self.mapping) = (settings, names, mapping)
        connection = try PostgresConnection(source: settings)
        try connection.run("SET statement_timeout = '30s'")
    }

    func requirements() throws -> SourceRequirements {
        let rows = try connection.query(
            CatalogQuery.source, text: settings.schema, settings.table, names.publication,
            names.slot)
        return try SourceRequirements(Self.decode(rows), settings: settings, mapping: mapping)
    }

    /// Reads the table's definition, after publishing the table if necessary.
    func prepare() throws -> RowMapper {
        if let setup = try requirements().setup { try connection.run(setup) }
        return try mapper()
    }

    func requireUnchanged(_ known: RowMapper) throws {
        guard try mapper().version == known.version else { throw SnapshotNeeded.definitionChanged }
    }

    func slot() throws -> ReplicationSlot? {
        let rows = try connection.query(CatalogQuery.slot, text: names.slot)
        return rows.isEmpty ? nil : try Self.decode(rows) as ReplicationSlot
    }

    /// Whether some session waits for a lock that a server process holds.
    func isBlocked(by process: Int32) throws -> Bool {
        let sql =
            "SELECT 1 FROM pg_locks WHERE NOT granted AND $1::text::int = ANY (pg_blocking_pids(pid))"
        return try !connection.query(sql, text: "\(process)").isEmpty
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
            SELECT xmin, pg_current_wal_insert_lsn() - '0/0', \(list.joined(separator: ", "))
            FROM \(table.reference) WHERE tableoid = '\(lookup.relation)'\(conditions.joined())
            """
        let statement = PostgresStatement(sql: sql, parameters: [])
        guard let row = try connection.run([statement]).first?.first else { return nil }
        let numbers: [String] = row.prefix(2).map { String(decoding: $0 ?? [], as: UTF8.self) }
        guard let writer = UInt32(numbers[0]), let end = LSN(numbers[1]) else {
            throw BridgeError("PostgreSQL sent an invalid transaction id or WAL position")
        }
        let values: [ColumnValue] = row.dropFirst(2).map { $0.map { .text($0[...]) } ?? .null }
        return CurrentRow(values: values, writer: writer, walEnd: end)
    }

    func mapper() throws -> RowMapper {
        RowMapper(try requirements().table, settings: settings, mapping: mapping)
    }

    private static func decode<Value: Decodable>(_ rows: [[String]]) throws -> Value {
        try JSONDecoder().decode(Value.self, from: Data(rows.joined().joined().utf8))
    }
}
