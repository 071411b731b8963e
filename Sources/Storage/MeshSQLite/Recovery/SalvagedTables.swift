// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshSQL
internal import MeshStore

/// Makes the tables of a rebuilt database consistent with each other.
///
/// `RowSalvage` copies each intact row of a corrupt database separately, so a row can survive
/// without the rows that belong with it. Three tables must agree:
/// - `record` holds the records. An overwritten record is kept for a while, with `gone` set.
/// - `batch` holds the commits. A commit signs a range of consecutive records of one log.
/// - `log` holds the head of each log. The head's `frontier` is the log's last sequence number.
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
            $0.logKey
        }.compactMap { key in
            guard let log = try changes.caches.logName(db, key) else { return nil }
            return (key, log)
        }
    }

    /// Advances each missing or outdated head to the last commit of its log. Then deletes the
    /// records that lie beyond the head.
    ///
    /// - Returns: False if a head was missing or if any record had to be deleted.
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

    /// Resolves every key that has several live versions. A row from an outdated page can still
    /// look live although the key was later overwritten or deleted.
    func supersedeStaleVersions() throws {
        let names = try db.rows(
            """
            SELECT name, key FROM record JOIN scope ON scope.id = record.scope
            WHERE gone IS NULL GROUP BY record.scope, key HAVING count(*) > 1
            """
        ) { (Scope($0["name"].text), try? RecordKey(validating: $0["key"].bytes)) }
        for case (let scope?, let key?) in names {
            var reads = ReadSet()
            reads.keys = [KeyName(scope: scope, key: key)]
            try changes.apply(StaleVersions.changes(for: snapshot.fetch(reads)), db)
        }
    }

    /// Finds the records that peers must resend, and marks them. A record is *missing* if a commit
    /// lists the record but the row is lost. A record is *unsigned* if no surviving commit lists
    /// it.
    ///
    /// - Returns: The corrupt items to repair, in log order.
    func markForRefetch(corruptRecords: [LogKey: Set<UInt64>]) throws -> [CorruptItem] {
        var corruptItems: [CorruptItem] = []
        for (key, log) in try logs() {
            var lastSigned: UInt64 = 0
            func markUnsigned(through end: UInt64) throws {
                guard lastSigned < end,
                    let first = try sequences(of: key, in: lastSigned + 1...end).first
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
                lastSigned = commit.header.last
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

    /// Deletes the overwritten records whose commit is lost. Peers resend a commit only for a live
    /// record, so these records could never be repaired.
    func dropSupersededWithoutCommit() throws {
        try db.run(
            """
            DELETE FROM record WHERE gone IS NOT NULL AND sequence > coalesce((SELECT last FROM batch
            WHERE batch.scope = record.scope AND batch.author = record.author AND first <= sequence
            ORDER BY first DESC LIMIT 1), 0)
            """)
    }

    /// Recomputes the stored counts, and schedules the Merkle trees for rehashing.
    func resetDerivedState() throws {
        // Overwritten records are kept within quotas.
        changes.counters.undo = [:]
        try db.each(
            "SELECT undo AS undo_bucket, length(bytes) AS byte_count FROM record WHERE gone IS NOT NULL"
        ) { row in
            let bucket = UndoBucket(number: row["undo_bucket"].int)
            changes.addUndoUsage(bucket, rows: 1, bytes: Int(row["byte_count"].int))
            return true
        }
        try changes.counters.save(db)
        try LiveCounts.recount(db)
        try SQLiteRepair.resetDigests(db)
        // Without `life` (the ID of the current logs) and `epoch` (the ID of the change feed), the
        // next start opens new logs and rejects old feed cursors. `suspect` is the corruption flag.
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

    /// The lost records of one node's logs that are marked to be fetched again.
    func holes(of node: NodeID) throws -> [LogName: SequenceSet] {
        var holes: [LogName: SequenceSet] = [:]
        for (_, log) in try logs() where log.author.node == node {
            holes[log] = SequenceSet(try snapshot.holes(in: log, limit: .max).map { $0...$0 })
        }
        return holes
    }

    private func sequences(of key: LogKey, in range: ClosedRange<UInt64>) throws -> [UInt64] {
        try db.rows(
            """
            SELECT sequence FROM record WHERE scope = ? AND author = ?
            AND sequence BETWEEN ? AND ? ORDER BY sequence
            """, list: key.values(in: range)
        ) { $0.only.sequence }
    }
}
