// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshSQL
internal import MeshStore

/// Restores the invariants between tables after `RowSalvage` has copied rows one by one.
///
/// In the SQL, `batch` holds the signed commits. `log` holds each log's head, whose `frontier` is
/// its last sequence number. `gone` is set once a record is superseded, and `undo` then names the
/// quota that it counts towards. A record that no commit covers is *unsigned*.
struct SalvagedTables {
    private let snapshot: SQLiteSnapshot
    private let changes: SQLiteChanges
    private var db: Database { snapshot.db }

    init(_ db: Database, trust: TrustDirectory, cipher: RowCipher) throws {
        changes = SQLiteChanges(
            try StoredCounters.read(db), dirtyLeaves: 0, trust: trust, cipher: cipher)
        snapshot = SQLiteSnapshot(db, caches: changes.caches, trust: trust, cipher: cipher)
    }

    func logs() throws -> [(key: LogKey, name: LogName)] {
        try db.rows("SELECT scope, author FROM log UNION SELECT scope, author FROM batch") {
            LogKey(scope: $0.int(0), author: $0.int(1))
        }.compactMap { key in
            guard let log = try changes.caches.logName(db, key) else { return nil }
            return (key, log)
        }
    }

    /// Moves each log's head to its last commit, and drops the records beyond the head.
    ///
    /// - Returns: Whether every log still had a head.
    func restoreHeads() throws -> Bool {
        var hadHeads = true
        for (_, log) in try logs() {
            let frontier = try snapshot.end(of: log)?.frontier
            if frontier == nil { hadHeads = false }
            guard let commit = try snapshot.verifier.lastCommit(of: log),
                commit.header.last > frontier ?? 0
            else { continue }
            let head = LogHead(
                frontier: commit.header.last, id: commit.header.id(in: snapshot.mesh), lineage: [])
            try changes.apply([.setHead(log, head, commit.header, commit.signature)], db)
        }
        try db.run(
            """
            DELETE FROM record WHERE NOT EXISTS(SELECT 1 FROM log WHERE log.scope = record.scope
            AND log.author = record.author AND frontier >= sequence)
            """)
        return hadHeads && db.changesCount == 0
    }

    /// Merges again every key with several live versions: a stale page can show one as live that
    /// was overwritten or deleted since.
    func supersedeStaleVersions() throws {
        let names = try db.rows(
            """
            SELECT name, key FROM record JOIN scope ON scope.id = record.scope
            WHERE gone IS NULL GROUP BY record.scope, key HAVING count(*) > 1
            """
        ) { (Scope($0.text(0)), try? RecordKey(validating: $0.bytes(1))) }
        for case (let scope?, let key?) in names {
            var reads = ReadSet()
            reads.keys = [KeyName(scope: scope, key: key)]
            try changes.apply(StaleVersions.changes(for: snapshot.fetch(reads)), db)
        }
    }

    /// Marks commits without records and records without commits, so that peers resend them.
    ///
    /// - Returns: The corrupt items to repair, in log order.
    func markGaps(corruptRecords: [LogKey: Set<UInt64>]) throws -> [CorruptItem] {
        var corruptItems: [CorruptItem] = []
        for (key, log) in try logs() {
            var covered: UInt64 = 0
            func markUnsigned(through end: UInt64) throws {
                guard covered < end, let first = try sequences(of: key, in: covered + 1...end).first
                else { return }
                try SQLiteRepair.markUnsigned(key, first...end, db: db)
                corruptItems.append(.commit(log, first...first))
            }
            try db.each(
                """
                SELECT \(RowVerifier.commitColumns) FROM batch WHERE scope = ? AND author = ?
                ORDER BY first
                """, list: [.int(key.scope), .int(key.author)]
            ) { row in
                guard let commit = snapshot.verifier.commit(row, of: log, key) else { return true }
                // Bounded: sequence numbers start at 1, so subtracting 1 cannot underflow.
                try markUnsigned(through: commit.header.first - 1)
                covered = commit.header.last
                let stored = Set(try sequences(of: key, in: commit.header.range))
                let expected = Set(commit.proof.presentOffsets.map(commit.header.sequence(at:)))
                for sequence in expected.subtracting(stored).sorted() {
                    try changes.apply([.markMissing(log, sequence)], db)
                    corruptItems.append(.record(log, sequence))
                }
                for sequence in stored.subtracting(expected) {
                    try SQLiteRepair.markUnsigned(key, sequence...sequence, db: db)
                }
                return true
            }
            try markUnsigned(through: Dot.sequenceMax)
            corruptItems += (corruptRecords[key] ?? []).sorted().map { .record(log, $0) }
        }
        return corruptItems
    }

    /// Drops superseded records that are still unsigned, since no peer would resend their commit.
    func dropSupersededWithoutCommit() throws {
        try db.run(
            """
            DELETE FROM record WHERE gone IS NOT NULL AND sequence > coalesce((SELECT last FROM batch
            WHERE batch.scope = record.scope AND batch.author = record.author AND first <= sequence
            ORDER BY first DESC LIMIT 1), 0)
            """)
    }

    /// Recomputes counts and digests. The next start will use new logs and void all feed cursors.
    func resetDerivedState() throws {
        changes.counters.undo = [:]
        try db.each("SELECT undo, length(bytes) FROM record WHERE gone IS NOT NULL") { row in
            changes.addUndoUsage(UndoBucket(number: row.int(0)), rows: 1, bytes: Int(row.int(1)))
            return true
        }
        try changes.counters.save(db)
        try LiveCounts.recount(db)
        try SQLiteRepair.resetDigests(db)
        // `life` is the writer generation, and `suspect` flags corruption that SQLite reported.
        for name in ["life", "epoch", "suspect"] { try Meta.remove(db, name) }
    }

    /// The sequence numbers up to a log's head that have no record: lost, or trimmed long ago.
    func gaps(in key: LogKey, named log: LogName) throws -> [ClosedRange<UInt64>] {
        guard let end = try snapshot.end(of: log)?.frontier, end > 0 else { return [] }
        var gaps: [ClosedRange<UInt64>] = []
        var next: UInt64 = 1
        for present in try sequences(of: key, in: 1...end) + [end + 1] {
            if present > next { gaps.append(next...present - 1) }
            next = present + 1
        }
        return gaps
    }

    private func sequences(of key: LogKey, in range: ClosedRange<UInt64>) throws -> [UInt64] {
        try db.rows(
            """
            SELECT sequence FROM record WHERE scope = ? AND author = ?
            AND sequence BETWEEN ? AND ? ORDER BY sequence
            """, .int(key.scope), .int(key.author), .sequence(range.lowerBound),
            .sequence(range.upperBound)
        ) { $0.sequence(0) }
    }
}
