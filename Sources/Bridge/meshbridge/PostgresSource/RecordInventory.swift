// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBridgeCore
import MeshClient

/// The records that a source had written before a table snapshot began. Those that no row of the
/// snapshot matches must be deleted.
///
/// They are kept in a temporary table, because the bridge has little memory and no disk.
final class RecordInventory {
    private static let table = "pg_temp.meshbridge_records"
    static let creation: String =
        #"CREATE TABLE \#(table) (record text COLLATE "C" PRIMARY KEY, digest text)"#

    private let connection: PostgresConnection
    private let mapping: Mapping
    private let ownSite: String
    /// For each namespace with records, whether it has a scope per site.
    private var isPerSite: [String: Bool] = [:]
    private var lastUnmatched = ""

    init(_ connection: PostgresConnection, mapping: Mapping, ownSite: String) throws {
        (self.connection, self.mapping, self.ownSite) = (connection, mapping, ownSite)
        try connection.run(Self.creation)
    }

    var hadRecords: Bool { !isPerSite.isEmpty }

    func drop() throws { try connection.run("DROP TABLE \(Self.table)") }
    func analyze() throws { try connection.run("ANALYZE \(Self.table)") }

    func add(_ events: [FeedEvent]) throws {
        var digests: [String: String] = [:]
        for event in events {
            guard let key = event.key else { continue }
            isPerSite[event.namespace] = event.site != nil
            let record = RecordAddress(namespace: event.namespace, site: event.site, key: key)
            digests[name(of: record)] = Fingerprint.of([event.contentType ?? ""], body: event.body)
        }
        guard !digests.isEmpty else { return }
        try connection.query(
            """
            INSERT INTO \(Self.table) SELECT * FROM unnest($1::text[], $2::text[])
            ON CONFLICT (record) DO UPDATE SET digest = excluded.digest
            """, [PostgresArray.text(digests) { $0.key }, PostgresArray.text(digests) { $0.value }])
    }

    /// Removes the rows' records from the inventory, and returns the rows that are new or changed.
    /// The server cannot make this comparison after a failover: it skips only what it wrote itself.
    func match(_ rows: [Message]) throws -> [Message] {
        guard hadRecords, !rows.isEmpty else { return rows }
        let names = rows.map { $0.record.map(name) ?? "" }
        let found: [(String, String)] = try connection.rows(
            "DELETE FROM \(Self.table) WHERE record = ANY ($1::text[]) RETURNING record, digest",
            [PostgresArray.text(names) { $0 }]
        ).map { try ($0.text("record"), $0.text("digest")) }
        let digests = Dictionary(found) { first, _ in first }
        return zip(rows, names).filter { row, name in
            // The runner reports a row that cannot be mapped.
            guard let digest = digests[name],
                case .put(let body, let type)? = try? mapping.write(forRow: row)?.effect
            else { return true }
            return digest != Fingerprint.of([type], body: body)
        }.map(\.0)
    }

    func nextUnmatched() throws -> [RecordAddress] {
        let names = try connection.query(
            """
            SELECT record FROM \(Self.table) WHERE record > $1::text
            ORDER BY record LIMIT \(RowBatch.countMax)
            """, text: lastUnmatched
        ).map { $0[0] }
        lastUnmatched = names.last ?? lastUnmatched
        return try names.map(record)
    }

    /// The key is in base64, because the database's encoding may lack its characters.
    private func name(of record: RecordAddress) -> String {
        let site = isPerSite[record.namespace] == true ? record.site ?? ownSite : ""
        return "\(record.namespace) \(site) \(Data(record.key.utf8).base64EncodedString())"
    }

    private func record(named name: String) throws -> RecordAddress {
        let parts = name.split(separator: " ", omittingEmptySubsequences: false).map(String.init)
        guard parts.count == 3, let key = Data(base64Encoded: parts[2]) else {
            throw BridgeError("\(Self.table) has the invalid entry '\(name)'")
        }
        return RecordAddress(
            namespace: parts[0], site: parts[1].isEmpty ? nil : parts[1],
            key: String(decoding: key, as: UTF8.self))
    }
}
