// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshSQL

/// Fills the table `tombstone_run` in the background. The table holds ranges of deleted keys, which
/// key listings can skip.
///
/// A database rebuild or an older meshd writes records without updating the table. To detect this,
/// the progress is saved with `processTag`, a value that every version of meshd changes at startup.
/// Only versions that maintain the table then save the progress with the new tag. If the saved tag
/// differs from the current tag, the table is therefore stale.
struct DeletedRangeBackfill {
    private static let metadataKey = "tombstone runs"
    private static let rowsPerTransaction = 1024

    /// The feed positions (column `arrival`) left to examine: above `after`, up to `through`.
    private var (after, through): (UInt64, UInt64)

    /// Returns nil if the table cannot be trusted.
    init?(_ db: Database) throws {
        guard let stored = try Meta.get(db, Self.metadataKey) else { return nil }
        var reader = WireReader(stored)
        guard let after = try? reader.u64(), let through = try? reader.u64(),
            try stored.dropFirst(2 * MemoryLayout<UInt64>.size).elementsEqual(Self.processTag(db)),
            try db.tableExists("tombstone_run")
        else { return nil }
        (self.after, self.through) = (after, through)
    }

    /// Replaces the table with an empty one, and schedules every record.
    init(resetting db: Database) throws {
        try db.execute(sql: "DROP TABLE IF EXISTS tombstone_run; \(DeletedRanges.table)")
        after = 0
        through = try db.first("SELECT max(arrival) FROM record") { $0.only.sequence } ?? 0
    }

    var isFinished: Bool { after >= through }

    func save(_ db: Database) throws {
        var writer = WireWriter()
        writer.u64(after)
        writer.u64(through)
        try Meta.set(db, Self.metadataKey, value: writer.bytes + Self.processTag(db))
    }

    /// Adds the live (`gone IS NULL`) tombstones among the next rows, except in append-only logs.
    mutating func advance(_ changes: SQLiteChanges, _ db: Database) throws {
        var count = 0
        try db.each(
            """
            SELECT arrival AS position, scope, key, gone IS NULL AND merge <> ? AS is_candidate,
            bytes FROM record WHERE arrival > ? ORDER BY arrival LIMIT ?
            """,
            list: [
                .int(Int64(MergeKind.log.rawValue)), .sequence(after),
                .int(Int64(Self.rowsPerTransaction)),
            ]
        ) { row in
            (count, after) = (count + 1, max(after, row["position"].sequence))
            if row["is_candidate"].int != 0,
                ChangedKeys.Event(adding: changes.cipher.decrypted(row["bytes"].bytes))
                    == .tombstoneAdded
            {
                try changes.changedKeys.track(
                    .tombstoneAdded, key: row["key"].bytes, in: row["scope"].int, db)
            }
            return true
        }
        if count < Self.rowsPerTransaction { after = through }
        try changes.updateDeletedRanges(db)
        try save(db)
    }

    private static func processTag(_ db: Database) throws -> [UInt8] {
        try ["lease", "incarnation"].flatMap { try Meta.get(db, $0) ?? [] }
    }
}
