// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules
internal import MeshSQL
internal import MeshStore

/// Reads the state that the previous process left, and records the start of this one.
///
/// The state consists of four values in the table `meta`:
/// - `lease` counts how often the server has started.
/// - `life` is the writer generation, a number that selects the logs that the server appends to.
/// - `incarnation` identifies the process in the SWIM membership protocol.
/// - `epoch` identifies the section of the change feed that the process writes.
enum SQLiteStart {
    static func nextLease(
        _ db: Database, _ decideStart: (StoredStart?) -> StartDecision
    ) throws -> WriterLease {
        let lastLease = try Meta.get(db, "lease").map(decodeUInt64) ?? 0
        let position = try StoredCounters.read(db).feedEnd
        return WriterLease(
            number: lastLease &+ 1, start: decideStart(try previousState(db, position)),
            feedEnd: FeedPosition(column: position))
    }

    private static func decodeUInt64(_ bytes: [UInt8]) -> UInt64 {
        var reader = WireReader(bytes)
        return (try? reader.u64()) ?? 0
    }

    private static func previousState(_ db: Database, _ position: UInt64) throws -> StoredStart? {
        guard let node = try Meta.get(db, "node").flatMap({ NodeID($0) }) else { return nil }
        let generation = try Meta.get(db, "life").map { WriterGeneration(decodeUInt64($0)) }
        // `suspect` means that SQLite has reported corruption, so any write may be lost.
        let isIntact = try generation != nil && Meta.get(db, "suspect") == nil
        return StoredStart(
            node: node, generation: generation ?? WriterGeneration(0),
            incarnation: Incarnation(try Meta.get(db, "incarnation").map(decodeUInt64) ?? 0),
            epoch: isIntact ? try Meta.get(db, "epoch") ?? [] : [],
            position: FeedPosition(column: position),
            recordsWritten: try generation.map { try recordCount(node, $0, db: db) } ?? 0)
    }

    /// Counts a generation's records by adding up each log's `frontier` (last sequence number).
    private static func recordCount(_ node: NodeID, _ generation: WriterGeneration, db: Database)
        throws -> UInt64
    {
        let frontiers = try db.rows(
            """
            SELECT frontier FROM log JOIN author ON author.id = log.author
            WHERE node = ? AND life = ?
            """, .fixed(node), .bits(generation.value)
        ) { $0.only.sequence }
        return frontiers.reduce(0) { $0 &+ $1 }
    }

    static func save(_ lease: WriterLease, _ db: Database) throws {
        if let owner = try Meta.get(db, "node"), owner != lease.start.node.array {
            throw StoreError.otherNode
        }
        // `DeletedRangeBackfill` ignores progress that was saved under another `lease` or
        // `incarnation`. Load the progress before changing these values, and save it again after.
        let backfill = try DeletedRangeBackfill(db) ?? DeletedRangeBackfill(resetting: db)
        try Meta.set(db, "node", value: lease.start.node.array)
        try Meta.set(db, "lease", number: lease.number)
        try Meta.set(db, "life", number: lease.start.generation.value)
        try Meta.set(db, "incarnation", number: lease.start.incarnation.value)
        try backfill.save(db)
        try beginEpoch(lease.start.epoch, at: lease.feedEnd.column, db)
    }

    /// Ends the current epoch at `feedEnd`.
    static func beginEpoch(_ name: [UInt8], at feedEnd: UInt64, _ db: Database) throws {
        try Meta.set(db, "epoch", value: name)
        // Keep only recent epochs. A feed consumer with an older cursor has to resynchronise.
        try db.run(
            """
            DELETE FROM epoch WHERE name NOT IN
                (SELECT name FROM epoch ORDER BY number DESC LIMIT ?)
            """, .int(Int64(StoreLimits.epochs - 1)))
        // If a process writes nothing, two epochs have the same `start`. `number` orders them.
        try db.run(
            "INSERT OR IGNORE INTO epoch SELECT ?, ?, coalesce(max(number), 0) + 1 FROM epoch",
            .bytes(name), .sequence(feedEnd))
    }

    /// Hashes the counter keys in idempotency entries, and returns whether it found any.
    ///
    /// Version 0.1.0 stored a counter's key in plain text, where it would survive an erasure. Such
    /// names look like `+ID SCOPE KEY`, or start with `~` if another server applied the increment.
    static func migrateIdempotencyNames(_ db: Database) throws -> Bool {
        let space = UInt8(ascii: " ")
        let rows = try db.rows("SELECT number, name FROM idempotency WHERE name GLOB '[~+]* * *'") {
            (number: $0["number"].int, name: $0["name"].bytes)
        }
        for (number, name) in rows {
            let parts = name.split(separator: space, maxSplits: 2, omittingEmptySubsequences: false)
            guard parts.count == 3 else { continue }
            let prefix: [UInt8] = Array(name[..<parts[1].endIndex])
            let suffix = IdempotencyEntry.nameSuffix(forKey: Array(parts[2]))
            try db.run(
                "UPDATE OR REPLACE idempotency SET name = ? WHERE number = ?",
                .text(prefix + Array(suffix.utf8)), .int(number))
        }
        return !rows.isEmpty
    }
}
