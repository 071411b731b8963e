// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshSQL

/// Fills `TombstoneRuns`, the stored ranges of deleted keys, from records that an older release or
/// a rebuild wrote without updating that table.
///
/// The saved progress is tagged with the numbers that identify this start of the server (`lease`
/// and `incarnation`). An older release changes those numbers but not the tag, so a mismatch shows
/// that the table is stale.
struct TombstoneBackfill {
    private static let name = "tombstone runs"
    /// Records that one transaction examines.
    private static let stepRows = 1024

    /// The feed positions (column `arrival`) left to examine: above `after`, up to `through`.
    private var (after, through): (UInt64, UInt64)

    /// Returns nil if the table cannot be trusted.
    init?(_ db: Database) throws {
        guard let stored = try Meta.get(db, Self.name) else { return nil }
        var reader = WireReader(stored)
        guard let after = try? reader.u64(), let through = try? reader.u64(),
            try stored.dropFirst(16).elementsEqual(Self.currentStart(db)),
            try db.first(
                "SELECT 1 FROM sqlite_master WHERE name = 'tombstone_run'", map: { _ in true })
                != nil
        else { return nil }
        (self.after, self.through) = (after, through)
    }

    /// Replaces the table with an empty one, and schedules every record.
    init(resetting db: Database) throws {
        try db.execute(sql: "DROP TABLE IF EXISTS tombstone_run; \(TombstoneRuns.table)")
        after = 0
        through = try db.first("SELECT max(arrival) FROM record") { $0.sequence(0) } ?? 0
    }

    var isFinished: Bool { after >= through }

    /// Stores the progress, tagged with the current start of the server.
    func save(_ db: Database) throws {
        var writer = WireWriter()
        writer.u64(after)
        writer.u64(through)
        try Meta.set(db, Self.name, value: writer.bytes + Self.currentStart(db))
    }

    mutating func advance(_ changes: SQLiteChanges, _ db: Database) throws {
        var count = 0
        try db.each(
            """
            SELECT arrival, scope, key, gone IS NULL AND merge <> ?, bytes FROM record
            WHERE arrival > ? ORDER BY arrival LIMIT ?
            """,
            list: [
                .int(Int64(MergeKind.log.rawValue)), .sequence(after), .int(Int64(Self.stepRows)),
            ]
        ) { row in
            (count, after) = (count + 1, max(after, row.sequence(0)))
            if row.int(3) != 0,
                ChangedKeys.Event(adding: changes.cipher.decrypted(row.bytes(4))) == .tombstoneAdded
            {
                try changes.keys.note(.tombstoneAdded, key: row.bytes(2), in: row.int(1), db)
            }
            return true
        }
        if count < Self.stepRows { after = through }
        try changes.updateTombstoneRuns(db)
        try save(db)
    }

    private static func currentStart(_ db: Database) throws -> [UInt8] {
        try ["lease", "incarnation"].flatMap { try Meta.get(db, $0) ?? [] }
    }
}
