// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshSQL
internal import MeshStore

/// The part of a scrub that checks indexes, Merkle trees and commits against the records.
///
/// Row checksums cannot reveal these inconsistencies. A corrupt index entry hides a record, and a
/// misplaced tree node makes two servers with equal records disagree for ever.
///
/// Commits are in the table `batch`. The signed headers of a log's first and last commit have
/// second copies in the tables `beginning` and `log`.
struct SQLiteInspection {
    /// A Merkle tree does not match its records.
    private(set) var areDigestsWrong = false
    /// A key with a value lies in one of the `DeletedRanges`, so key listings would skip it.
    private(set) var areDeletedRangesWrong = false
    /// Lost first and last commits of logs, which can be restored from `beginning` and `log`.
    private(set) var lostCommits: [LostCommit] = []
    /// What only a peer can repair: records without a commit, and lost log heads.
    private(set) var corruptItems: Set<CorruptItem> = []

    /// A commit whose row is lost, with a proof rebuilt from the stored records.
    struct LostCommit {
        let key: LogKey
        let header: CommitHeader
        let signature: Signature
        let proof: CommitProof
        let parity: LeafParity
    }

    private struct InspectedCommit {
        let key: LogKey
        let commit: StoredCommit

        var range: ClosedRange<UInt64> { commit.header.range }
        var bounds: [SQLValue] { key.values(in: range) }
    }

    /// Inspects up to `limit` commits. At the start of a scrub, it also checks every log's ends.
    init(_ snapshot: SQLiteSnapshot, after cursor: ScrubCursor, limit: Int) throws {
        let db = snapshot.db
        if cursor == .beginning {
            try findLogsWithoutCommits(snapshot)
            try checkFirstCommits(snapshot)
            try checkHeads(snapshot)
        }
        let commits = try snapshot.commits(afterScrub: cursor, limit: limit).commits
        if !snapshot.corruptItems.isEmpty { try StructureCheck.check(table: "batch", db) }
        var isIndexSuspect = false
        // The initialiser returns nil if the stored ranges are stale, and therefore unused.
        let areDeletedRangesUsable = try DeletedRangeBackfill(db) != nil
        for commit in commits {
            guard let key = try snapshot.caches.key(db, commit.header.log) else { continue }
            let target = InspectedCommit(key: key, commit: commit)
            if try !Self.isIndexed(target, db) { isIndexSuspect = true }
            if areDeletedRangesUsable, try Self.hasValueInDeletedRange(target, snapshot) {
                areDeletedRangesWrong = true
            }
            try findOrphans(around: target, db)
            if try !Self.hasValidDigests(target, db) { areDigestsWrong = true }
            let hasHead = try db.first(
                "SELECT 1 FROM log WHERE scope = ? AND author = ?", list: target.key.values
            ) { _ in true }
            if hasHead == nil { corruptItems.insert(.head(commit.header.log)) }
        }
        if isIndexSuspect { try StructureCheck.check(table: "record", db) }
    }

    // MARK: Indexes

    /// Whether each record of a commit is found in every index that it should be in.
    private static func isIndexed(_ target: InspectedCommit, _ db: Database) throws -> Bool {
        var accountedFor: Set<UInt64> = []
        // Each record must be in the index by sequence number (`record_dot`), or known to be lost.
        // SQLite reads indexed columns from the index, so join the table by row ID (`arrival`).
        let indexed = """
            SELECT r.sequence FROM record AS r INDEXED BY record_dot
            JOIN record AS t NOT INDEXED ON t.arrival = r.arrival
            WHERE r.scope = ? AND r.author = ? AND r.sequence BETWEEN ? AND ?
            AND t.scope = r.scope AND t.author = r.author AND t.sequence = r.sequence
            """
        let lost = """
            SELECT sequence FROM damage WHERE scope = ? AND author = ?
            AND sequence BETWEEN ? AND ?
            """
        for query in [indexed, lost] {
            accountedFor.formUnion(try db.rows(query, list: target.bounds) { $0.only.sequence })
        }
        let first = target.range.lowerBound
        let isComplete = target.commit.proof.presentOffsets.allSatisfy {
            accountedFor.contains(first + UInt64($0))
        }
        guard isComplete else { return false }
        // Look for a row with one of three faults:
        // - It is live (`gone IS NULL`), but not in the index by key.
        // - It is superseded, but not in the index by successor or in that by quota and age.
        // - Its key has a row that `record_dot` lacks. Refetching such a record duplicates it.
        let fault: Bool? = try db.first(
            """
            SELECT 1 FROM record AS r INDEXED BY record_dot WHERE scope = ? AND author = ?
            AND sequence BETWEEN ? AND ? AND (CASE WHEN gone IS NULL THEN NOT EXISTS(
                SELECT 1 FROM record AS k INDEXED BY record_key WHERE k.scope = r.scope
                AND k.key = r.key AND k.gone IS NULL AND k.arrival = r.arrival)
            ELSE NOT EXISTS(
                SELECT 1 FROM record AS k INDEXED BY record_by WHERE k.by_author IS r.by_author
                AND k.scope = r.scope AND k.by_sequence IS r.by_sequence AND k.gone IS NOT NULL
                AND k.arrival = r.arrival)
            OR NOT EXISTS(
                SELECT 1 FROM record AS k INDEXED BY record_gone WHERE k.undo IS r.undo
                AND k.gone = r.gone AND k.gone IS NOT NULL AND k.arrival = r.arrival)
            END OR EXISTS(
                SELECT 1 FROM record AS k INDEXED BY record_key WHERE k.scope = r.scope
                AND k.key = r.key AND k.gone IS NULL AND NOT EXISTS(
                    SELECT 1 FROM record AS d INDEXED BY record_dot WHERE d.scope = k.scope
                    AND d.author = k.author AND d.sequence = k.sequence
                    AND d.arrival = k.arrival))) LIMIT 1
            """, list: target.bounds
        ) { _ in true }
        return fault == nil
    }

    private static func hasValueInDeletedRange(
        _ target: InspectedCommit, _ snapshot: SQLiteSnapshot
    ) throws -> Bool {
        let deletedRanges = DeletedRanges(scope: target.key.scope, db: snapshot.db)
        if try deletedRanges.isEmpty { return false }
        return try snapshot.verifier.records(of: target.commit.header.log, in: target.range)
            .contains { row in
                try row.isLive && row.version.record.kind == .put
                    && deletedRanges.range(containing: row.version.record.key.utf8) != nil
            }
    }

    // MARK: Commits

    /// Finds records without a commit in the gap before this commit, and after it if it is last.
    private mutating func findOrphans(around target: InspectedCommit, _ db: Database) throws {
        let log = target.commit.header.log
        let before =
            try db.first(
                "SELECT max(last) FROM batch WHERE scope = ? AND author = ? AND first < ?",
                .int(target.key.scope), .int(target.key.author), .sequence(target.range.lowerBound)
            ) { $0.only.sequence } ?? 0
        if target.range.lowerBound > before + 1 {
            try addOrphans(of: log, target.key, in: before + 1...target.range.lowerBound - 1, db)
        }
        let isLast =
            try db.first(
                "SELECT 1 FROM batch WHERE scope = ? AND author = ? AND first > ? LIMIT 1",
                .int(target.key.scope), .int(target.key.author), .sequence(target.range.lowerBound)
            ) { _ in true } == nil
        guard isLast, target.range.upperBound < Dot.sequenceMax else { return }
        try addOrphans(of: log, target.key, in: target.range.upperBound + 1...Dot.sequenceMax, db)
    }

    private mutating func findLogsWithoutCommits(_ snapshot: SQLiteSnapshot) throws {
        let db = snapshot.db
        let keys = try db.rows(
            """
            SELECT scope, author FROM log WHERE NOT EXISTS(
                SELECT 1 FROM batch WHERE batch.scope = log.scope AND batch.author = log.author)
            """
        ) { $0.logKey }
        for key in keys {
            guard let log = try snapshot.caches.logName(db, key) else { continue }
            try addOrphans(of: log, key, in: 1...Dot.sequenceMax, db)
        }
    }

    /// Finds corrupt log heads, and heads whose commit is lost.
    ///
    /// The head repeats the last commit's signed header, which may be its only other copy.
    private mutating func checkHeads(_ snapshot: SQLiteSnapshot) throws {
        let db = snapshot.db
        var corrupt: [LogKey] = []
        var ends: [(key: LogKey, header: CommitHeader, signature: Signature)] = []
        try db.each(
            "SELECT scope, author, frontier, header, signature, head, sum AS checksum FROM log"
        ) { row in
            let key = row.logKey
            if Checksums.isIntactHead(key, row),
                let header = try? CommitHeader(decoding: row["header"].bytes),
                let signature = Signature(row["signature"].bytes)
            {
                ends.append((key, header, signature))
            } else {
                corrupt.append(key)
            }
            return true
        }
        for key in corrupt {
            guard let log = try snapshot.caches.logName(db, key) else { continue }
            corruptItems.insert(.head(log))
        }
        for (key, header, signature) in ends {
            let lost = try lostCommit(key, header, signature: signature, snapshot: snapshot)
            // A commit is deleted on purpose once its records are superseded and dropped.
            if let lost, !lost.proof.isEmpty { lostCommits.append(lost) }
        }
    }

    /// Finds lost first commits. Without its first commit, no peer accepts the rest of a log.
    private mutating func checkFirstCommits(_ snapshot: SQLiteSnapshot) throws {
        let rows = try snapshot.db.rows(
            """
            SELECT b.scope, b.author, b.header, b.signature FROM beginning AS b
            JOIN log USING(scope, author)
            """
        ) { row in
            (
                key: row.logKey,
                header: try? CommitHeader(decoding: row["header"].bytes),
                signature: Signature(row["signature"].bytes)
            )
        }
        for (key, header, signature) in rows {
            guard let header, let signature, header.first == 1 else { continue }
            if let lost = try lostCommit(key, header, signature: signature, snapshot: snapshot) {
                lostCommits.append(lost)
            }
        }
    }

    /// Returns nil if an intact commit overlaps the header's range, or the header is not authentic.
    private func lostCommit(
        _ key: LogKey, _ header: CommitHeader, signature: Signature, snapshot: SQLiteSnapshot
    ) throws -> LostCommit? {
        guard try snapshot.caches.key(snapshot.db, header.log) == key,
            try snapshot.verifier.commits(of: header.log, key, overlapping: header.range).isEmpty,
            header.isSigned(signature, in: snapshot.mesh)
        else { return nil }
        let ids = try snapshot.rows(of: header.log, in: header.range).map(\.id)
        let isComplete = ids.count == header.count && CommitProof.root(of: ids) == header.root
        return LostCommit(
            key: key, header: header, signature: signature,
            proof: isComplete
                ? CommitProof(allPresent: header.count) : CommitProof(noneOf: header),
            parity: LeafParity(of: isComplete ? ids : [], count: header.count))
    }

    /// Reports the live records in a range that has no commit. Overwritten records are skipped. No
    /// peer resends a commit for an overwritten record, so every scrub would report it again.
    private mutating func addOrphans(
        of log: LogName, _ key: LogKey, in range: ClosedRange<UInt64>, _ db: Database
    ) throws {
        let sequences = try db.rows(
            """
            SELECT sequence FROM record AS r WHERE scope = ? AND author = ?
            AND sequence BETWEEN ? AND ? AND gone IS NULL AND NOT EXISTS(
                SELECT 1 FROM damage AS d WHERE d.scope = r.scope AND d.author = r.author
                AND d.sequence = r.sequence)
            ORDER BY sequence LIMIT ?
            """, .int(key.scope), .int(key.author), .sequence(range.lowerBound),
            .sequence(range.upperBound), .int(Int64(CommitHeader.recordsMax))
        ) { $0.only.sequence }
        for sequence in sequences { corruptItems.insert(.commit(log, sequence...sequence)) }
    }

    // MARK: Digests

    /// Whether the stored hashes of a commit's leaves and of their ancestors are correct.
    private static func hasValidDigests(_ target: InspectedCommit, _ db: Database) throws -> Bool {
        let log = target.key
        // Skip what will be recomputed: dirty leaves, their ancestors and the leftmost nodes.
        var dirty = Set<UInt64>(
            try db.rows(
                "SELECT leaf FROM dirty WHERE scope = ? AND author = ?", list: target.key.values
            ) { $0.only.sequence })
        let leaves =
            DigestTree.leaf(
                of: target.range.lowerBound)...DigestTree.leaf(of: target.range.upperBound)
        for leaf in leaves where !dirty.contains(leaf) {
            let node = DigestRefresh.NodeKey(log: log, level: 0, index: leaf)
            let stored = try DigestRefresh.storedHash(of: node, db)
            if try stored != DigestRefresh.leafHash(db, log, leaf: leaf) { return false }
        }
        let frontier = try SQLiteLogs.frontier(of: log, db)
        var indices = leaves
        for level in stride(
            from: 1, through: DigestTree.height(of: min(frontier ?? 0, Dot.sequenceMax)), by: 1)
        {
            indices =
                indices.lowerBound / DigestTree.fanOut...indices.upperBound / DigestTree.fanOut
            if !dirty.isEmpty { dirty = Set(dirty.map { $0 / DigestTree.fanOut } + [0]) }
            for index in indices where !dirty.contains(index) {
                let children = try DigestRefresh().children(db, log, level: level, index: index)
                let hash = DigestTree.hash(index: index, children: children)
                let node = DigestRefresh.NodeKey(log: log, level: level, index: index)
                if try DigestRefresh.storedHash(of: node, db) != hash { return false }
            }
        }
        return true
    }
}
