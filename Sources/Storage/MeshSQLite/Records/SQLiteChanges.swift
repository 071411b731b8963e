// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshSQL
internal import MeshStore
internal import MeshTrust

/// Applies `StoreChange`s to the tables (see `Schema`), and maintains what derives from them:
/// change feed positions, dirty Merkle tree leaves, row checksums and record counts.
///
/// A record's row ID, `arrival`, is its feed position. An overwritten record is kept for a while,
/// in case its successor is revoked. Its row then gets `gone`, the feed position of the overwrite,
/// and `undo`, the quota (undo bucket) that it counts against. Commits are in the table `batch`.
final class SQLiteChanges {
    let caches = SQLiteCaches()
    var idempotency: IdempotencyTable = IdempotencyTable()
    private(set) var verifiedRows: VerifiedRows = VerifiedRows()
    /// The counts of live records that were saved last, by scope.
    private var liveCounts: [Int64: Int64] = [:]
    var insertedBytes: Int = 0
    let trust: TrustDirectory
    let cipher: RowCipher
    var counters = StoredCounters()
    /// This transaction's wall-clock time, from which feed positions are derived.
    private(set) var wallMs: UInt64 = 0
    var dirtyLeaves: DirtyLeaves
    var liveCountDelta = LiveCounts.Delta()
    /// Whether this transaction has stored a record outside the mesh's own namespaces.
    var hasApplicationRecords = false
    var changedKeys: ChangedKeys
    private var revokedCount = 0
    var losingCommitsDropped = 0

    init(
        _ counters: StoredCounters, dirtyLeaves: Int, trust: TrustDirectory, cipher: RowCipher,
        tracksDeletedRanges: Bool = false
    ) {
        changedKeys = ChangedKeys(isEnabled: tracksDeletedRanges)
        self.counters = counters
        self.cipher = cipher
        self.trust = trust
        self.dirtyLeaves = DirtyLeaves(count: dirtyLeaves)
    }

    /// Drops all cached state after a rollback or a repair.
    func invalidate(_ counters: StoredCounters) {
        caches.invalidate()
        idempotency.didRollBack()
        (verifiedRows, liveCounts) = (VerifiedRows(), [:])
        trust.forgetRevocations()
        self.counters = counters
        dirtyLeaves.invalidate()
        changedKeys.invalidate()
    }

    func trimCaches() {
        caches.trim()
        dirtyLeaves.trim()
    }

    /// Applies changes in order. Consecutive inserts or removals share SQL statements.
    func apply(_ changes: [StoreChange], _ db: Database) throws {
        var records: [NewRecord] = []
        var rest: ArraySlice<StoreChange> = changes[...]
        while let change = rest.popFirst() {
            switch change {
            case .insert(let record):
                records.append(record)
                if records.count == Self.rowsAtOnce { try insert(&records, db) }
            // This touches no record, so the inserts around it can share a statement.
            case .storeIdempotencyEntry: try apply(change, db)
            case .remove(let log, let first):
                try insert(&records, db)
                var last: UInt64 = first
                while last < .max, case .remove(log, last + 1)? = rest.first {
                    last += 1
                    rest.removeFirst()
                }
                try remove(log, from: first, through: last, db: db)
            default:
                try insert(&records, db)
                try apply(change, db)
            }
        }
        try insert(&records, db)
    }

    /// Updates the ranges of deleted keys, which listings skip. Call before the commit.
    func updateDeletedRanges(_ db: Database) throws {
        try changedKeys.updateDeletedRanges(
            SQLiteSnapshot(db, caches: caches, trust: trust, cipher: cipher))
    }

    func save(_ db: Database) throws {
        try liveCountDelta.save(db, cache: &liveCounts)
        try counters.save(db)
    }

    func begin(wallMs: UInt64) {
        self.wallMs = wallMs
        liveCountDelta = LiveCounts.Delta()
        hasApplicationRecords = false
    }

    private func apply(_ change: StoreChange, _ db: Database) throws {
        switch change {
        case .insert, .remove: preconditionFailure("these changes are applied in runs")
        case .supersede(let log, let sequence, let by, let undoBucket),
            .setSuccessor(let log, let sequence, let by, let undoBucket):
            try supersede(log, sequence, by: by, undoBucket: undoBucket, db: db)
        case .revive(let log, let sequence): try revive(log, sequence, db: db)
        case .truncateLog(let log, let first): try truncateRevoked(log, first, db: db)
        case .storeCommit(let header, let signature, let proof, let parity):
            let logKey = try caches.makeKey(db, header.log)
            try SQLiteRepair.write(
                header, signature, proof: proof, parity: parity, of: logKey, db: db)
            if header.first == 1, !header.inherits.isEmpty {
                caches.logsByNode.invalidate(header.log)
            }
        case .removeCommit(let log, let first):
            let logKey = try caches.makeKey(db, log)
            try db.run(
                "DELETE FROM batch WHERE scope = ? AND author = ? AND first = ?",
                .int(logKey.scope), .int(logKey.author), .sequence(first))
            if first == 1 { caches.logsByNode.invalidate(log) }
        case .setHead(let log, let head, let header, let signature):
            try setHead(log, head, header: header, signature: signature, db: db)
        case .removeLog(let log):
            let logKey = try caches.makeKey(db, log)
            // These hold the log's head, a copy of its first header, and any proof of a fork.
            for table in ["log", "beginning", "evidence"] {
                try db.run(
                    "DELETE FROM \(table) WHERE scope = ? AND author = ?", list: logKey.values)
            }
            try dirtyLeaves.mark(logKey, 1, db: db)
            caches.logsByNode.invalidate(log)
        case .repairHash(let log, let sequence, let id): try repair(log, sequence, id: id, db: db)
        case .markMissing(let log, _), .markUnsigned(let log, _), .markRepaired(let log, _):
            try updateRefetchList(change, db)
            caches.logsByNode.invalidate(log)
        case .removeCorrupt(let position): try removeRowAtPosition(position, db)
        case .reportKeyChange(let name):
            try addRemovalToFeed(try caches.makeScope(db, name.scope), name.key.utf8, db: db)
        case .storeEvidence(let log, let headers): try addEvidence(log, headers, db: db)
        case .removeEvidence(let log): try removeEvidence(log, db)
        case .storeLosingCommit(let name, let node, let message):
            losingCommitsDropped += try StoredLosingCommit.add(
                name, of: node, message: message, cipher: cipher, db: db)
        case .removeLosingCommit(let name):
            try db.run("DELETE FROM loser WHERE name = ?", .fixed(name))
        case .removeFeedNotices(let scope, let position):
            let name: SQLValue = scope.map { SQLValue.text($0.description) } ?? .null
            try db.run("DELETE FROM \(SQLiteSnapshot.notices)", .sequence(position.column), name)
        case .setMetadata(let name, let value): try Meta.set(db, "mark/" + name, value: value)
        case .storeRevocation(let revocation):
            try db.run(
                "INSERT OR REPLACE INTO revocation VALUES(?, ?)",
                .fixed(Blake2b.hash(revocation.encoded)), .bytes(revocation.encoded))
            trust.add(revocation)
        case .storeIdempotencyEntry(let name, let entry):
            try idempotency.store(entry, forKey: name, db)
        case .beginGeneration(let generation):
            // "life" is the stored name of the writer generation.
            try Meta.set(db, "life", number: generation.value)
        case .beginFeedEpoch(let name, let keepsEarlier):
            if !keepsEarlier { try db.run("DELETE FROM epoch") }
            try SQLiteStart.beginEpoch(name, at: counters.feedEnd, db)
        }
    }

    // MARK: Records

    func key(of dot: Dot, in scope: Scope, _ db: Database) throws -> LogKey {
        try caches.makeKey(db, LogName(scope: scope, author: dot.author))
    }

    func addUndoUsage(_ bucket: UndoBucket, rows: Int, bytes: Int) {
        counters.add(rows: rows, bytes: bytes, to: bucket.undoClass)
        caches.undoBucketUsage?[bucket, default: UndoUsage()].rows += rows
        caches.undoBucketUsage?[bucket, default: UndoUsage()].bytes += bytes
    }

    private struct Row {
        let feedPosition: UInt64
        let sequence: UInt64
        let key: [UInt8]
        let byteCount: Int
        let undoBucket: UndoBucket?
        let id: Digest
        let merge: UInt8
        let scope: Int64
        let author: Int64
    }

    private static let selectRows = """
        SELECT arrival AS position, sequence, key, length(bytes) AS byte_count,
        gone AS superseded_at, undo AS undo_bucket, id, merge, scope, author FROM record WHERE
        """
    private static let selectRange =
        selectRows + " scope = ? AND author = ? AND sequence BETWEEN ? AND ?"

    private func rows(_ sql: String, _ values: [SQLValue], db: Database) throws -> [Row] {
        try db.rows(sql, list: values) { row in
            Row(
                feedPosition: row["position"].sequence, sequence: row["sequence"].sequence,
                key: row["key"].bytes, byteCount: Int(row["byte_count"].int),
                undoBucket: row["superseded_at"].isNull
                    ? nil : UndoBucket(number: row["undo_bucket"].int),
                id: row["id"].digest, merge: UInt8(truncatingIfNeeded: row["merge"].int),
                scope: row["scope"].int, author: row["author"].int)
        }
    }

    private func findRow(_ log: LogKey, _ sequence: UInt64, db: Database) throws -> Row? {
        try rows(Self.selectRange, log.values(in: sequence...sequence), db: db).first
    }

    private func supersede(
        _ log: LogName, _ sequence: UInt64, by: Dot, undoBucket: UndoBucket, db: Database
    ) throws {
        let logKey = try caches.makeKey(db, log)
        guard let row = try findRow(logKey, sequence, db: db) else { return }
        let successor = try by.author == log.author ? logKey : self.key(of: by, in: log.scope, db)
        verifiedRows.remove(row.feedPosition)
        counters.advanceFeed(at: wallMs)
        if let old = row.undoBucket { addUndoUsage(old, rows: -1, bytes: -row.byteCount) }
        addUndoUsage(undoBucket, rows: 1, bytes: row.byteCount)
        var metadata = RowMetadata(
            log: logKey, sequence: sequence, id: row.id, merge: row.merge, superseded: nil)
        metadata.superseded = (counters.feedEnd, undoBucket, successor, by.sequence)
        try db.run(
            """
            UPDATE record SET gone = ?, undo = ?, by_author = ?, by_sequence = ?, sum = ?
            WHERE arrival = ?
            """, .sequence(counters.feedEnd), .int(undoBucket.number), .int(successor.author),
            .sequence(by.sequence), .bits(metadata.checksum), .sequence(row.feedPosition))
        if row.undoBucket == nil {
            liveCountDelta.remove(row.scope)
            try changedKeys.track(.existingRowChanged, key: row.key, in: row.scope, db)
            try dirtyLeaves.mark(logKey, sequence, db: db)
        }
    }

    private func revive(_ log: LogName, _ sequence: UInt64, db: Database) throws {
        let logKey = try caches.makeKey(db, log)
        guard let row = try findRow(logKey, sequence, db: db), let undoBucket = row.undoBucket
        else { return }
        addUndoUsage(undoBucket, rows: -1, bytes: -row.byteCount)
        counters.advanceFeed(at: wallMs)
        let metadata = RowMetadata(
            log: logKey, sequence: sequence, id: row.id, merge: row.merge, superseded: nil)
        try db.run(
            """
            UPDATE record SET arrival = ?, gone = NULL, undo = NULL, by_author = NULL,
            by_sequence = NULL, sum = ? WHERE arrival = ?
            """, .sequence(counters.feedEnd), .bits(metadata.checksum), .sequence(row.feedPosition))
        liveCountDelta.add(row.scope)
        try changedKeys.track(.existingRowChanged, key: row.key, in: row.scope, db)
        try dirtyLeaves.mark(logKey, sequence, db: db)
    }

    func takeRevokedCount() -> Int { exchange(&revokedCount, with: 0) }

    func takeLosingCommitsDropped() -> Int { exchange(&losingCommitsDropped, with: 0) }

    /// Returns the number of removed rows.
    @discardableResult
    func remove(_ log: LogName, from first: UInt64, through last: UInt64, db: Database) throws
        -> Int
    {
        let logKey = try caches.makeKey(db, log)
        let values: [SQLValue] = [
            .int(logKey.scope), .int(logKey.author), .sequence(first), .sequence(last),
        ]
        let removed = try rows(Self.selectRange, values, db: db)
        for row in removed { try didRemove(row, db) }
        try db.run(
            "DELETE FROM record WHERE scope = ? AND author = ? AND sequence BETWEEN ? AND ?",
            list: values)
        return removed.count
    }

    private func didRemove(_ row: Row, _ db: Database) throws {
        verifiedRows.remove(row.feedPosition)
        if let undoBucket = row.undoBucket {
            return addUndoUsage(undoBucket, rows: -1, bytes: -row.byteCount)
        }
        liveCountDelta.remove(row.scope)
        try changedKeys.track(.existingRowChanged, key: row.key, in: row.scope, db)
        try addRemovalToFeed(row.scope, row.key, db: db)
        try dirtyLeaves.mark(LogKey(scope: row.scope, author: row.author), row.sequence, db: db)
    }

    private func addRemovalToFeed(_ scope: Int64, _ key: [UInt8], db: Database) throws {
        counters.advanceFeed(at: wallMs)
        try db.run(
            "INSERT OR REPLACE INTO notice VALUES(?, ?, ?)", .int(scope), .text(key),
            .sequence(counters.feedEnd))
    }

    private func truncateRevoked(_ log: LogName, _ first: UInt64, db: Database) throws {
        revokedCount += try remove(log, from: first, through: .max, db: db)
        let logKey = try caches.makeKey(db, log)
        for (table, column) in [("damage", "sequence"), ("batch", "first")] {
            try db.run(
                "DELETE FROM \(table) WHERE scope = ? AND author = ? AND \(column) >= ?",
                .int(logKey.scope), .int(logKey.author), .sequence(first))
        }
        caches.logsByNode.invalidate(log)
    }

    /// Rewrites the other columns of a row whose record bytes are intact. `id` is their hash.
    private func repair(_ log: LogName, _ sequence: UInt64, id: Digest, db: Database) throws {
        let logKey = try caches.makeKey(db, log)
        verifiedRows = VerifiedRows()  // The row gets another position.
        let decoded = try db.first(
            """
            SELECT \(RowVerifier.recordColumns) FROM record
            WHERE scope = ? AND author = ? AND sequence = ?
            """, .int(logKey.scope), .int(logKey.author), .sequence(sequence)
        ) { row -> (metadata: RowMetadata, key: RecordKey)? in
            guard let record = try? Record(decoding: cipher.decrypted(row["bytes"].bytes))
            else { return nil }
            return (RowVerifier.metadata(row, id: id), record.key)
        }
        guard case (var metadata, let recordKey)? = decoded.flatMap(\.self) else { return }
        let verifier = RowVerifier(db, caches: caches, trust: trust, cipher: cipher)
        metadata.merge = try verifier.mergeKindFromPolicy(at: metadata)?.rawValue ?? metadata.merge
        try changedKeys.track(.existingRowChanged, key: recordKey.utf8, in: logKey.scope, db)
        // Give it a new feed position, because consumers may have missed it while it was corrupt.
        counters.advanceFeed(at: wallMs)
        try db.run(
            """
            UPDATE record SET id = ?, key = ?, merge = ?, sum = ?,
            arrival = CASE WHEN gone IS NULL THEN ? ELSE arrival END
            WHERE scope = ? AND author = ? AND sequence = ?
            """, .fixed(id), .text(recordKey.utf8), .int(Int64(metadata.merge)),
            .bits(metadata.checksum),
            .sequence(counters.feedEnd), .int(logKey.scope), .int(logKey.author),
            .sequence(sequence))
        try dirtyLeaves.mark(logKey, sequence, db: db)
    }

    func removeRowAtPosition(_ position: UInt64, _ db: Database) throws {
        let removed = try rows(Self.selectRows + " arrival = ?", [.sequence(position)], db: db)
        for row in removed { try didRemove(row, db) }
        try db.run("DELETE FROM record WHERE arrival = ?", .sequence(position))
    }

    // MARK: Commits and logs

    private func setHead(
        _ log: LogName, _ head: LogHead, header: CommitHeader, signature: Signature,
        db: Database
    ) throws {
        let logKey = try caches.makeKey(db, log)
        let bytes = header.encoded
        let checksum = Checksums.log(
            logKey, head.frontier, header: bytes, signature: signature.bytes, head: head.id)
        try db.run(
            "INSERT OR REPLACE INTO log VALUES(?, ?, ?, ?, ?, ?, ?)", .int(logKey.scope),
            .int(logKey.author), .sequence(head.frontier), .bytes(bytes), .bytes(signature.bytes),
            .fixed(head.id), .bits(checksum))
        caches.logsByNode.advance(log, to: head)
        // The root at a new height must be computed even where no leaf changed.
        try dirtyLeaves.mark(logKey, head.frontier, db: db)
    }

    /// Updates the table `damage`, which lists the records to refetch from peers: missing ones, and
    /// unsigned ones, whose signed commit is corrupt. Digests omit them until they are repaired.
    private func updateRefetchList(_ change: StoreChange, _ db: Database) throws {
        switch change {
        case .markMissing(let log, let sequence):
            let logKey = try caches.makeKey(db, log)
            try db.run(
                "INSERT OR IGNORE INTO damage VALUES(?, ?, ?)", .int(logKey.scope),
                .int(logKey.author), .sequence(sequence))
            try dirtyLeaves.mark(logKey, sequence, db: db)
        case .markUnsigned(let log, let range):
            let logKey = try caches.makeKey(db, log)
            try SQLiteRepair.markUnsigned(logKey, range, db: db)
            try dirtyLeaves.mark(logKey, range, db: db)
        case .markRepaired(let log, let range):
            let logKey = try caches.makeKey(db, log)
            try SQLiteRepair.markRepaired(logKey, range, db: db)
            try dirtyLeaves.mark(logKey, range, db: db)
        default: preconditionFailure("expected a change to holes")
        }
    }
}
