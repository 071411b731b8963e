// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshSQL
package import MeshStore

/// Imports one namespace from a PostgreSQL backup into an SQLite database, so that it can be read.
/// Superseded records are left out, so no server may run on the result.
package struct TableImport {
    /// One row of a part, by column name. An absent column reads as NULL.
    private struct Cells {
        let columns: [String]
        let values: [[UInt8]?]

        subscript(name: String) -> [UInt8]? { columns.firstIndex(of: name).flatMap { values[$0] } }

        func bytes(_ name: String) -> [UInt8] { self[name] ?? [] }

        func number(_ name: String) -> UInt64 { bytes(name).reduce(0) { $0 << 8 | UInt64($1) } }

        func digest(_ name: String) -> Digest { Digest(bytes(name)) ?? .zero }
    }

    private let db: Database
    private let namespace: String
    private let caches = SQLiteCaches()

    /// Creates the database of `directory` from its restored tables, which must not be encrypted.
    package static func run(in directory: DataDirectory, namespace: String) throws {
        let identity: DataDirectory.Identity = try directory.identity()
        let trust = TrustDirectory(root: identity.root, ownCertificate: identity.certificate)
        try SQLiteRecords(path: directory.database, trust: trust).close()
        try SQLiteRestore.open(directory.database) { db in
            let target = TableImport(db: db, namespace: namespace)
            try TablePart.forEach(in: directory.remoteStore.restoredTables) { part in
                for row in part.rows {
                    try target.add(Cells(columns: part.columns, values: row), of: part.table)
                }
            }
            try SalvagedTables(db, trust: trust, cipher: RowCipher(nil)).resetDerivedState()
        }
    }

    /// The table `batch` holds commits, and `beginning` each log's first header. `hole` (`damage`
    /// in SQLite) lists missing records. A record's `arrival` is its change feed position, and its
    /// `gone` is set once it is superseded.
    private func add(_ row: Cells, of table: String) throws {
        switch table {
        case "certificate":
            try insert(["node", "hash", "bytes"].map { .bytes(row.bytes($0)) }, into: table)
        case "revocation": try insert(["hash", "bytes"].map { .bytes(row.bytes($0)) }, into: table)
        case "record" where row["gone"] == nil:
            if let log: LogKey = try log(of: row) { try addRecord(row, to: log) }
        case "batch": if let log: LogKey = try log(of: row) { try addCommit(row, to: log) }
        case "log": if let log: LogKey = try log(of: row) { try addHead(row, of: log) }
        case "hole":
            guard let log: LogKey = try log(of: row) else { return }
            try insert(log.values + [.sequence(row.number("sequence"))], into: "damage")
        default: break
        }
    }

    /// Returns nil for the logs of other namespaces, except the mesh's own.
    private func log(of row: Cells) throws -> LogKey? {
        var reader = WireReader(row.bytes("author"))
        guard let scope = Scope(String(decoding: row.bytes("scope"), as: UTF8.self)),
            let author: Author = try? reader.author()
        else { throw StoreError.unusable("a row of the backup has an invalid scope or author") }
        guard scope.isBuiltIn || scope.namespace == namespace else { return nil }
        return try caches.makeKey(db, LogName(scope: scope, author: author))
    }

    private func addRecord(_ row: Cells, to log: LogKey) throws {
        let metadata = RowMetadata(
            log: log, sequence: row.number("sequence"), id: row.digest("id"),
            merge: UInt8(truncatingIfNeeded: row.number("merge")), superseded: nil)
        let values: [SQLValue] = [
            .sequence(row.number("arrival")), .int(log.scope), .int(log.author),
            .sequence(metadata.sequence), .text(row.bytes("key")), .fixed(metadata.id),
            .bytes(row.bytes("bytes")), .int(Int64(metadata.merge)), .null, .null, .null, .null,
            .bits(metadata.checksum),
        ]
        try insert(values, into: "record")
    }

    private func addCommit(_ row: Cells, to log: LogKey) throws {
        let (first, last): (UInt64, UInt64) = (row.number("first"), row.number("last"))
        let checksum: UInt64 = Checksums.commit(
            log, first, last: last, header: row.bytes("header"), signature: row.bytes("signature"),
            proof: row.bytes("proof"), parity: row.bytes("parity"))
        let blobs: [SQLValue] = ["header", "signature", "proof", "parity"].map {
            .bytes(row.bytes($0))
        }
        let range: [SQLValue] = [.sequence(first), .sequence(last)]
        try insert(log.values + range + blobs + [SQLValue.bits(checksum)], into: "batch")
        if first == 1 { try insert(log.values + blobs.prefix(2), into: "beginning") }
    }

    private func addHead(_ row: Cells, of log: LogKey) throws {
        let (header, signature): ([UInt8], [UInt8]) = (row.bytes("header"), row.bytes("signature"))
        let (frontier, head): (UInt64, Digest) = (row.number("frontier"), row.digest("head"))
        let checksum: UInt64 = Checksums.log(
            log, frontier, header: header, signature: signature, head: head)
        let values: [SQLValue] = [
            .sequence(frontier), .bytes(header), .bytes(signature), .fixed(head), .bits(checksum),
        ]
        try insert(log.values + values, into: "log")
    }

    private func insert(_ values: [SQLValue], into table: String) throws {
        let placeholders: String = values.map { _ in "?" }.joined(separator: ",")
        try db.run("INSERT INTO \(table) VALUES(\(placeholders))", list: values)
    }
}
