// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshSQL
internal import MeshStore
internal import MeshTrust

/// Queries one consistent state of the database. `RowVerifier` checks each row as it is read.
///
/// The table `batch` holds commits. `arrival` is a record's position in the change feed, and `gone`
/// is the position at which the record was superseded, or NULL while it is live.
final class SQLiteSnapshot: RecordSnapshot {
    let db: Database
    let caches: SQLiteCaches
    let trust: TrustDirectory
    let mesh: MeshID
    let cipher: RowCipher
    /// Caches the lists of revoked nodes' commits that remain valid.
    var inventories: InventoryCache { trust.inventories }
    let digests: SQLiteDigests
    let verifier: RowVerifier
    private(set) lazy var logHeads: LogHeadReader = LogHeadReader(
        db, caches: caches, verifier: verifier, mesh: mesh)
    var corruptItems: Set<CorruptItem> { verifier.corruptItems }
    var recordsRead: Int { verifier.recordsRead }

    init(
        _ db: Database, caches: SQLiteCaches, trust: TrustDirectory, cipher: RowCipher,
        digests: SQLiteDigests = SQLiteDigests()
    ) {
        self.db = db
        self.caches = caches
        self.trust = trust
        self.cipher = cipher
        self.digests = digests
        mesh = trust.root.meshID
        verifier = RowVerifier(db, caches: caches, trust: trust, cipher: cipher)
    }

    func rows(of log: LogName, in range: ClosedRange<UInt64>) throws -> [StoredRow] {
        try verifier.records(of: log, in: range).map {
            StoredRow(
                $0.version, bytes: $0.bytes, isLive: $0.isLive,
                position: FeedPosition(column: $0.supersededAt ?? $0.feedPosition))
        }
    }

    func liveRecords(
        of log: LogName, after sequence: UInt64, limit: Int
    ) throws -> [(version: RecordVersion, position: FeedPosition)] {
        guard let key = try caches.key(db, log) else { return [] }
        return try verifier.records(
            """
            INDEXED BY record_dot WHERE scope = ? AND author = ? AND sequence > ? AND gone IS NULL
            ORDER BY sequence LIMIT ?
            """, .int(key.scope), .int(key.author), .sequence(sequence), .int(Int64(limit))
        ).filter { $0.log == log && $0.version.dot.sequence > sequence }
            .map { ($0.version, FeedPosition(column: $0.feedPosition)) }
    }

    func liveIDs(
        of log: LogName, after sequence: UInt64, limit: Int
    ) throws -> [(sequence: UInt64, id: Digest)] {
        guard let key = try caches.key(db, log) else { return [] }
        let rows: [(sequence: UInt64, id: Digest)] = try db.rows(
            """
            SELECT sequence, id FROM record INDEXED BY record_dot
            WHERE scope = ?1 AND author = ?2 AND sequence > ?3 AND gone IS NULL
            AND sequence NOT IN (SELECT sequence FROM damage WHERE scope = ?1 AND author = ?2)
            ORDER BY sequence LIMIT ?4
            """, .int(key.scope), .int(key.author), .sequence(sequence), .int(Int64(limit))
        ) { ($0["sequence"].sequence, $0["id"].digest) }
        // A corrupt index may lead to other rows, which the scrubber reports.
        return rows.reduce(into: []) { ascending, row in
            let last: UInt64 = ascending.last?.sequence ?? sequence
            if row.sequence > last, row.sequence <= Dot.sequenceMax { ascending.append(row) }
        }
    }

    func commit(of log: LogName, containing sequence: UInt64) throws -> StoredCommit? {
        try verifier.commit(of: log, containing: sequence)
    }

    func commits(
        of log: LogName, after sequence: UInt64, limit: Int
    ) throws -> (commits: [StoredCommit], next: UInt64?) {
        guard let key = try caches.key(db, log) else { return ([], nil) }
        // After a fork, a commit may begin before `sequence` and extend past it.
        let earliest = sequence - min(sequence, UInt64(CommitHeader.recordsMax))
        let rows = try db.rows(
            """
            SELECT \(RowVerifier.commitColumns) FROM batch WHERE scope = ? AND author = ? AND first > ?
            AND last > ? ORDER BY first LIMIT ?
            """, .int(key.scope), .int(key.author), .sequence(earliest), .sequence(sequence),
            .int(Int64(limit))
        ) { (first: $0["first"].sequence, commit: verifier.commit($0, of: log, key)) }
        // Corrupt rows count towards the limit, so that they do not end the paging early.
        let next = rows.count < limit ? nil : rows.last.map { max($0.first, sequence + 1) }
        return (rows.compactMap(\.commit), next)
    }

    func commits(
        afterScrub cursor: ScrubCursor, limit: Int
    ) throws -> (commits: [StoredCommit], next: ScrubCursor?) {
        // The cursor holds a commit's primary key: scope, author and first sequence number.
        guard cursor.numbers.count == 3 else { return ([], nil) }
        let scope = Int64(clamping: cursor.numbers[0])
        let author = Int64(clamping: cursor.numbers[1])
        var commits: [StoredCommit] = []
        var visitedKeys: [ScrubCursor] = []
        var (recordCount, isFull) = (0, false)
        try db.each(
            """
            SELECT \(RowVerifier.commitColumns), scope, author FROM batch
            WHERE (scope, author, first) > (?, ?, ?) ORDER BY scope, author, first LIMIT ?
            """,
            list: [.int(scope), .int(author), .sequence(cursor.numbers[2]), .int(Int64(limit))]
        ) { row in
            let key = row.logKey
            let numbers = [row["scope"].sequence, row["author"].sequence, row["first"].sequence]
            visitedKeys.append(ScrubCursor(numbers: numbers))
            isFull = visitedKeys.count == limit
            guard let log = try caches.logName(db, key),
                let verified = verifier.commit(row, of: log, key)
            else { return true }
            commits.append(verified)
            recordCount += verified.header.count
            isFull = isFull || recordCount >= StoreLimits.recordsPerScrub
            return !isFull
        }
        // A corrupt row may hold any key, so make sure that the cursor only moves forwards.
        let last = visitedKeys.max { $0.numbers.lexicographicallyPrecedes($1.numbers) }
        let hasAdvanced = last.map { cursor.numbers.lexicographicallyPrecedes($0.numbers) } ?? false
        return (commits, isFull && hasAdvanced ? last : nil)
    }

    func end(
        of log: LogName
    ) throws -> (frontier: UInt64, header: CommitHeader, signature: Signature)? {
        guard let key = try caches.key(db, log), let row = try verifier.logRow(key, log) else {
            return nil
        }
        return (row.frontier, row.header, row.signature)
    }

    func head(of log: LogName) throws -> LogHead { try logHeads.head(of: log) }

    func heads(in scope: Scope, limit: Int) throws -> [(log: LogName, head: LogHead)] {
        try logHeads.heads(in: scope, limit: limit)
    }

    func summarisedLogs(in scope: Scope) throws -> [Author: UInt64] {
        try logHeads.summarisedLogs(in: scope)
    }

    func evidence(of log: LogName) throws -> [(header: CommitHeader, signature: Signature)] {
        try logHeads.evidence(of: log)
    }

    func nodeLogs(_ name: NodeLogsID) throws -> NodeLogs {
        try caches.logsByNode.current(name) ?? NodeLogsReader(snapshot: self, id: name).read()
    }

    func fetch(_ reads: ReadSet) throws -> ReadResults { try SQLiteLoader(self).load(reads) }
}
