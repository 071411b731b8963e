// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshSQL
internal import MeshStore

/// Finds inconsistencies that page checksums miss, such as a page that the disk never updated.
///
/// Each check throws `SQLITE_CORRUPT`, which leads to a rebuild.
enum StructureCheck {
    /// Everything but records, commits and digest nodes.
    private static let smallTables = [
        "meta", "epoch", "scope", "author", "log", "beginning", "root", "notice", "dirty", "damage",
        "evidence", "loser", "certificate", "revocation", "idempotency",
    ]

    /// Checks what is small enough to check at every start.
    static func atStart(_ db: Database) throws {
        for table in smallTables { try check(table: table, db) }
        // Earlier releases leave this flag where SQLite has reported corruption.
        try require(Meta.get(db, "suspect") == nil, "the previous process found corruption")
        try db.each("SELECT id, node, life AS generation, sum AS checksum FROM author") { row in
            let checksum = row.author.map { SQLiteCaches.checksum(row["id"].int, $0) }
            try require(checksum == row["checksum"].bits, "an author fails its checksum")
            return true
        }
        try db.each("SELECT id, name, sum AS checksum FROM scope") { row in
            let checksum = Checksums.name(row["id"].int, row["name"].bytes)
            let isIntact: Bool = row["name"].isText && checksum == row["checksum"].bits
            try require(isIntact, "a scope fails its checksum")
            return true
        }
    }

    /// Checks that a table and its indexes are ordered and agree.
    static func check(table: String, _ db: Database) throws {
        let result = try db.first("PRAGMA integrity_check('\(table)')") { $0.only.text }
        try require(result == "ok", "the table '\(table)' fails its integrity check")
    }

    /// Scans the table to confirm that a record is absent after an index lookup has missed it. If
    /// only the index were wrong, the caller would drop the record's commit or store it twice.
    static func checkAbsent(_ record: (log: LogKey, sequence: UInt64), _ db: Database) throws {
        let row = try db.first(
            "SELECT 1 FROM record NOT INDEXED WHERE scope = ? AND author = ? AND sequence = ?",
            .int(record.log.scope), .int(record.log.author), .sequence(record.sequence)
        ) { _ in true }
        try require(row == nil, "a record is missing from its index")
    }

    private static func require(_ condition: Bool, _ cause: @autoclosure () -> String) throws {
        if !condition { throw Corruption(cause: cause()).error }
    }
}
