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
    var responses: IdempotencyTable = IdempotencyTable()
    private(set) var verified: VerifiedRows = VerifiedRows()
    /// The counts of live records that were saved last, by scope.
    private var liveCounts: [Int64: Int64] = [:]
    /// The bytes of the records that this transaction has inserted.
    var insertedBytes: Int = 0
    let trust: TrustDirectory
    let cipher: RowCipher
    var counters = StoredCounters()
    /// This transaction's wall-clock time, from which feed positions are derived.
    private(set) var wall: UInt64 = 0
    var dirty: DirtyLeaves
    var liveDelta = LiveCounts.Delta()
    /// Whether this transaction has stored a record outside the mesh's own namespaces.
    var hasApplicationRecords = false
    var keys: ChangedKeys
    private var revokedCount = 0
    var losersDropped = 0

    init(
        _ counters: StoredCounters, dirty: Int, trust: TrustDirectory, cipher: RowCipher,
        keepsTombstoneRuns: Bool = false
    ) {
        keys = ChangedKeys(isEnabled: keepsTombstoneRuns)
        self.counters = counters
        self.cipher = cipher
        self.trust = trust
        self.dirty = DirtyLeaves(count: dirty)
    }

    /// Drops all cached state after a rollback or a repair.
    func invalidate(_ counters: StoredCounters) {
        caches.invalidate()
        responses.didRollBack()
        (verified, liveCounts) = (VerifiedRows(), [:])
        trust.forgetRevocations()
        self.counters = counters
        dirty.invalidate()
        keys.invalidate()
    }

    func clearDirty() { dirty.clear() }

    func trim() {
        caches.trim()
        dirty.trim()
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
            case .idempotencyEntry: try apply(change, db)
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
    func updateTombstoneRuns(_ db: Database) throws {
        try keys.updateRuns(SQLiteSnapshot(db, caches: caches, trust: trust, cipher: cipher))
    }

    func save(_ db: Database) throws {
        try liveDelta.save(db, cache: &liveCounts)
        try counters.save(db)
    }

    func note(stamp: HybridTime) { counters.stamp = stamp }

    func begin(wall: UInt64) {
        self.wall = wall
        liveDelta = LiveCounts.Delta()
        hasApplicationRecords = false
    }

    private func apply(_ change: StoreChange, _ db: Database) throws {
        switch change {
        case .insert, .remove: preconditionFailure("these changes are applied in runs")
        case .supersede(let log, let sequence, let by, let undo),
            .setSuccessor(let log, let sequence, let by, let undo):
            try supersede(log, sequence, by: by, undo: undo, db: db)
        case .revive(let log, let sequence): try revive(log, sequence, db: db)
        case .removePast(let log, let first): try removePast(log, first, db: db)
        case .commit(let header, let signature, let proof, let parity):
            let key = try caches.makeKey(db, header.log)
            try SQLiteRepair.write(
                header, signature, proof: proof, parity: parity, of: key, db: db)
            if header.first == 1, !header.inherits.isEmpty {
                caches.families.invalidate(header.log)
            }
        case .removeCommit(let log, let first):
            let key = try caches.makeKey(db, log)
            try db.run(
                "DELETE FROM batch WHERE scope = ? AND author = ? AND first = ?", .int(key.scope),
                .int(key.author), .sequence(first))
            if first == 1 { caches.families.invalidate(log) }
        case .head(let log, let head, let header, let signature):
            try setHead(log, head, header: header, signature: signature, db: db)
        case .removeLog(let log):
            let key = try caches.makeKey(db, log)
            // These hold the log's head, a copy of its first header, and any proof of a fork.
            for table in ["log", "beginning", "evidence"] {
                try db.run(
                    "DELETE FROM \(table) WHERE scope = ? AND author = ?", .int(key.scope),
                    .int(key.author))
            }
            try dirty.mark(key, 1, db: db)
            caches.families.invalidate(log)
        case .repair(let log, let sequence, let id): try repair(log, sequence, id: id, db: db)
        case .hole(let log, _), .unproven(let log, _), .filled(let log, _):
            try note(change, db)
            caches.families.invalidate(log)
        case .discard(let number): try discard(number, db)
        case .notice(let name):
            try addFeedNotice(try caches.makeScope(db, name.scope), name.key.utf8, db: db)
        case .evidence(let log, let headers): try addEvidence(log, headers, db: db)
        case .forgetEvidence(let log): try removeEvidence(log, db)
        case .loser(let name, let node, let message):
            losersDropped += try StoredLoser.add(
                name, of: node, message: message, cipher: cipher, db: db)
        case .forgetLoser(let name): try db.run("DELETE FROM loser WHERE name = ?", .fixed(name))
        case .forgetNotices(let position):
            try db.run("DELETE FROM notice WHERE arrival <= ?", .sequence(position.column))
        case .metadata(let name, let value): try Meta.set(db, "mark/" + name, value: value)
        case .revocation(let revocation):
            try db.run(
                "INSERT OR REPLACE INTO revocation VALUES(?, ?)",
                .fixed(Blake2b.hash(revocation.encoded)), .bytes(revocation.encoded))
            trust.add(revocation)
        case .idempotencyEntry(let name, let entry): try responses.store(entry, forKey: name, db)
        case .generation(let generation):
            // "life" is the stored name of the writer generation.
            var writer = WireWriter()
            writer.u64(generation.value)
            try Meta.set(db, "life", value: writer.bytes)
        case .epoch(let name):
            // The feed gets a new ID (epoch), which invalidates all earlier cursors.
            try db.run("DELETE FROM epoch")
            try db.run(
                "INSERT INTO epoch VALUES(?, ?, 0)", .bytes(name), .sequence(counters.arrival))
            try Meta.set(db, "epoch", value: name)
        }
    }

    // MARK: Records

    func key(of dot: Dot, in scope: Scope, _ db: Database) throws -> LogKey {
        try caches.makeKey(db, LogName(scope: scope, author: dot.author))
    }

    func addUndoUsage(_ share: UndoShare, rows: Int, bytes: Int) {
        counters.add(rows: rows, bytes: bytes, to: share.undo)
        caches.undoShares?[share, default: UndoUsage()].rows += rows
        caches.undoShares?[share, default: UndoUsage()].bytes += bytes
    }

    private struct Row {
        let arrival: UInt64
        let sequence: UInt64
        let key: [UInt8]
        let byteCount: Int
        let undo: UndoShare?
        let id: Digest
        let merge: UInt8
        let scope: Int64
        let author: Int64
    }

    private static let selectRows = """
        SELECT arrival, sequence, key, length(bytes), gone, undo, id, merge, scope, author
        FROM record WHERE
        """
    private static let selectRange =
        selectRows + " scope = ? AND author = ? AND sequence BETWEEN ? AND ?"

    private func rows(_ sql: String, _ values: [SQLValue], db: Database) throws -> [Row] {
        var all: [Row] = []
        try db.each(sql, list: values) { row in
            all.append(
                Row(
                    arrival: row.sequence(0), sequence: row.sequence(1), key: row.bytes(2),
                    byteCount: Int(row.int(3)),
                    undo: row.isNull(4)
                        ? nil : UndoShare(number: row.int(5)),
                    id: row.fixed(6) ?? .zero, merge: UInt8(truncatingIfNeeded: row.int(7)),
                    scope: row.int(8), author: row.int(9)))
            return true
        }
        return all
    }

    private func findRow(_ log: LogKey, _ sequence: UInt64, db: Database) throws -> Row? {
        try rows(
            Self.selectRange,
            [.int(log.scope), .int(log.author), .sequence(sequence), .sequence(sequence)], db: db
        ).first
    }

    private func supersede(
        _ log: LogName, _ sequence: UInt64, by: Dot, undo: UndoShare, db: Database
    ) throws {
        let key = try caches.makeKey(db, log)
        guard let row = try findRow(key, sequence, db: db) else { return }
        let successor = try by.author == log.author ? key : self.key(of: by, in: log.scope, db)
        verified.remove(row.arrival)
        counters.advance(at: wall)
        if let old = row.undo { addUndoUsage(old, rows: -1, bytes: -row.byteCount) }
        addUndoUsage(undo, rows: 1, bytes: row.byteCount)
        var metadata = RowMetadata(
            log: key, sequence: sequence, id: row.id, merge: row.merge, superseded: nil)
        metadata.superseded = (counters.arrival, undo, successor, by.sequence)
        try db.run(
            """
            UPDATE record SET gone = ?, undo = ?, by_author = ?, by_sequence = ?, sum = ?
            WHERE arrival = ?
            """, .sequence(counters.arrival), .int(undo.number), .int(successor.author),
            .sequence(by.sequence), .bits(metadata.checksum), .sequence(row.arrival))
        if row.undo == nil {
            liveDelta.remove(row.scope)
            try keys.note(.other, key: row.key, in: row.scope, db)
            try dirty.mark(key, sequence, db: db)
        }
    }

    private func revive(_ log: LogName, _ sequence: UInt64, db: Database) throws {
        let key = try caches.makeKey(db, log)
        guard let row = try findRow(key, sequence, db: db), let undo = row.undo else { return }
        addUndoUsage(undo, rows: -1, bytes: -row.byteCount)
        counters.advance(at: wall)
        let metadata = RowMetadata(
            log: key, sequence: sequence, id: row.id, merge: row.merge, superseded: nil)
        try db.run(
            """
            UPDATE record SET arrival = ?, gone = NULL, undo = NULL, by_author = NULL,
            by_sequence = NULL, sum = ? WHERE arrival = ?
            """, .sequence(counters.arrival), .bits(metadata.checksum), .sequence(row.arrival))
        liveDelta.add(row.scope)
        try keys.note(.other, key: row.key, in: row.scope, db)
        try dirty.mark(key, sequence, db: db)
    }

    func takeRevokedCount() -> Int {
        defer { revokedCount = 0 }
        return revokedCount
    }

    func takeLosersDropped() -> Int {
        defer { losersDropped = 0 }
        return losersDropped
    }

    /// Returns the number of removed rows.
    @discardableResult
    func remove(_ log: LogName, from first: UInt64, through last: UInt64, db: Database) throws
        -> Int
    {
        let key = try caches.makeKey(db, log)
        let values: [SQLValue] = [
            .int(key.scope), .int(key.author), .sequence(first), .sequence(last),
        ]
        let removed = try rows(Self.selectRange, values, db: db)
        for row in removed { try didRemove(row, db) }
        try db.each(
            "DELETE FROM record WHERE scope = ? AND author = ? AND sequence BETWEEN ? AND ?",
            list: values
        ) { _ in false }
        return removed.count
    }

    /// Updates the counts for a removed row and, if it was live, the feed and the dirty leaves.
    private func didRemove(_ row: Row, _ db: Database) throws {
        verified.remove(row.arrival)
        if let undo = row.undo { return addUndoUsage(undo, rows: -1, bytes: -row.byteCount) }
        liveDelta.remove(row.scope)
        try keys.note(.other, key: row.key, in: row.scope, db)
        try addFeedNotice(row.scope, row.key, db: db)
        try dirty.mark(LogKey(scope: row.scope, author: row.author), row.sequence, db: db)
    }

    private func addFeedNotice(_ scope: Int64, _ key: [UInt8], db: Database) throws {
        counters.advance(at: wall)
        try db.run(
            "INSERT OR REPLACE INTO notice VALUES(?, ?, ?)", .int(scope), .text(key),
            .sequence(counters.arrival))
    }

    private func removePast(_ log: LogName, _ first: UInt64, db: Database) throws {
        revokedCount += try remove(log, from: first, through: .max, db: db)
        let key = try caches.makeKey(db, log)
        for (table, column) in [("damage", "sequence"), ("batch", "first")] {
            try db.run(
                "DELETE FROM \(table) WHERE scope = ? AND author = ? AND \(column) >= ?",
                .int(key.scope), .int(key.author), .sequence(first))
        }
        caches.families.invalidate(log)
    }

    /// Rewrites the other columns of a row whose record bytes are intact. `id` is their hash.
    private func repair(_ log: LogName, _ sequence: UInt64, id: Digest, db: Database) throws {
        let key = try caches.makeKey(db, log)
        verified = VerifiedRows()  // The row gets another position.
        let found = try db.first(
            """
            SELECT \(RowVerifier.recordColumns) FROM record
            WHERE scope = ? AND author = ? AND sequence = ?
            """, .int(key.scope), .int(key.author), .sequence(sequence)
        ) { row -> (metadata: RowMetadata, key: RecordKey)? in
            guard let record = try? Record(decoding: cipher.decrypted(row.bytes(6))) else {
                return nil
            }
            return (RowVerifier.metadata(row, id: id), record.key)
        }
        guard case (var metadata, let name)? = found.flatMap(\.self) else { return }
        let verifier = RowVerifier(db, caches: caches, trust: trust, cipher: cipher)
        metadata.merge = try verifier.signedMerge(at: metadata)?.rawValue ?? metadata.merge
        try keys.note(.other, key: name.utf8, in: key.scope, db)
        // Give it a new feed position, because consumers may have missed it while it was corrupt.
        counters.advance(at: wall)
        try db.run(
            """
            UPDATE record SET id = ?, key = ?, merge = ?, sum = ?,
            arrival = CASE WHEN gone IS NULL THEN ? ELSE arrival END
            WHERE scope = ? AND author = ? AND sequence = ?
            """, .fixed(id), .text(name.utf8), .int(Int64(metadata.merge)),
            .bits(metadata.checksum),
            .sequence(counters.arrival), .int(key.scope), .int(key.author), .sequence(sequence))
        try dirty.mark(key, sequence, db: db)
    }

    func discard(_ number: UInt64, _ db: Database) throws {
        let found = try rows(Self.selectRows + " arrival = ?", [.sequence(number)], db: db)
        for row in found { try didRemove(row, db) }
        try db.run("DELETE FROM record WHERE arrival = ?", .sequence(number))
    }

    // MARK: Commits and logs

    private func setHead(
        _ log: LogName, _ head: LogHead, header: CommitHeader, signature: Signature,
        db: Database
    ) throws {
        let key = try caches.makeKey(db, log)
        let bytes = header.encoded
        let checksum = Checksums.log(
            key, head.frontier, header: bytes, signature: signature.bytes, head: head.id)
        try db.run(
            "INSERT OR REPLACE INTO log VALUES(?, ?, ?, ?, ?, ?, ?)", .int(key.scope),
            .int(key.author), .sequence(head.frontier), .bytes(bytes), .bytes(signature.bytes),
            .fixed(head.id), .bits(checksum))
        caches.families.advance(log, to: head)
        // The root at a new height must be computed even where no leaf changed.
        try dirty.mark(key, head.frontier, db: db)
    }

    /// Updates the table `damage`, which lists the records to refetch from peers: missing ones, and
    /// unsigned ones, whose signed commit is corrupt. Digests omit them until they are repaired.
    private func note(_ change: StoreChange, _ db: Database) throws {
        switch change {
        case .hole(let log, let sequence):
            let key = try caches.makeKey(db, log)
            try db.run(
                "INSERT OR IGNORE INTO damage VALUES(?, ?, ?)", .int(key.scope), .int(key.author),
                .sequence(sequence))
            try dirty.mark(key, sequence, db: db)
        case .unproven(let log, let range):
            let key = try caches.makeKey(db, log)
            try SQLiteRepair.markUnproven(key, range, db: db)
            try dirty.mark(key, range, db: db)
        case .filled(let log, let range):
            let key = try caches.makeKey(db, log)
            try SQLiteRepair.clearHoles(key, range, db: db)
            try dirty.mark(key, range, db: db)
        default: preconditionFailure("expected a change to holes")
        }
    }
}
