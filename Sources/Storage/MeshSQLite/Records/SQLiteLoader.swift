// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshSQL
internal import MeshStore

/// Loads a `ReadSet`, the data that a transaction step has requested. That type documents each kind
/// of read. SQLite runs in this process, so a loop of prepared statements needs no batching.
///
/// A superseded record (`gone IS NOT NULL`) is kept for a while, in case its successor is revoked.
/// It counts against a quota, its undo bucket (column `undo`).
struct SQLiteLoader {
    private let snapshot: SQLiteSnapshot
    private let idempotency: IdempotencyTable
    private let rowCache: VerifiedRows
    private var db: Database { snapshot.db }

    /// The writer passes the caches that it keeps between transactions.
    init(
        _ snapshot: SQLiteSnapshot, idempotency: IdempotencyTable = IdempotencyTable(),
        rows: VerifiedRows = VerifiedRows()
    ) {
        (self.snapshot, self.idempotency, self.rowCache) = (snapshot, idempotency, rows)
    }

    func load(_ reads: ReadSet) throws -> ReadResults {
        var loaded = ReadResults()
        loaded.revokedLogs = try snapshot.trust.revokedLogs(db)
        try addKeys(Array(reads.keys), &loaded)
        try reads.readBatches { names in
            try addKeys(names, &loaded)
            return loaded.keys
        }
        for name in reads.logsByNode where loaded.logsByNode[name] == nil {
            loaded.logsByNode[name] = try snapshot.nodeLogs(name)
        }
        try addCommits(reads, &loaded)
        for node in reads.certificates {
            loaded.certificates[node] = try snapshot.trust.certificates(of: node, db)
        }
        for node in reads.allLogsOfNodes { loaded.allLogsOfNodes[node] = try logs(of: node) }
        loaded.emptyLogs = try reads.emptyLogs.filter { log in
            try snapshot.caches.key(db, log).map { try SQLiteLogs.isEmpty($0, db) } ?? false
        }
        for (log, range) in reads.supersededByRange {
            loaded.supersededByRange[log] = try superseded(by: log, range)
        }
        for name in reads.supersededOfNode {
            loaded.supersededOfNode[name] = try superseded(of: name)
        }
        if reads.undoBucketUsage { loaded.undoBucketUsage = try undoBucketUsage() }
        for (bucket, count) in reads.oldestSuperseded.sorted(by: { $0.key.number < $1.key.number })
        {
            loaded.oldestSuperseded += try oldestSuperseded(bucket, count)
        }
        if reads.unsignedRecordsMax > 0 {
            loaded.unsignedRecords = try unsignedRecords(reads.unsignedRecordsMax)
        }
        for name in reads.idempotencyEntries {
            let entry: IdempotencyEntry? = try idempotency.entry(forKey: name, db) {
                loaded.unreadableIdempotencyEntries += 1
            }
            loaded.idempotencyEntries[name] = entry
        }
        for name in reads.metadata { loaded.metadata[name] = try snapshot.metadata(name) }
        if reads.oldestIdempotencyEntry {
            loaded.oldestIdempotencyEntry = try idempotency.oldestOwnEntry(db)
        }
        for name in reads.losingCommits {
            let losingCommit = try StoredLosingCommit.read(name, snapshot.cipher, db: db)
            if losingCommit.isKnown {
                loaded.losingCommits[name] = losingCommit.message?.presentOffsets ?? []
            }
        }
        // An inventory lists the commits of a revoked node that remain valid.
        try snapshot.addInventories(reads, &loaded)
        loaded.corruption = snapshot.corruptItems
        return loaded
    }

    private func addKeys(_ all: [KeyName], _ loaded: inout ReadResults) throws {
        loaded.keys.reserveCapacity(loaded.keys.count + all.count)
        for start in stride(from: 0, to: all.count, by: AbsenceQuery.keysAtOnce) {
            let names = all[start...].prefix(AbsenceQuery.keysAtOnce)
            if try AbsenceQuery(db: snapshot.db, caches: snapshot.caches).areAbsent(names) {
                for name in names { loaded.keys[name] = [] }
            } else {
                try addVersions(of: names, &loaded)
            }
        }
    }

    /// Loads the keys' live versions, and the log heads of every node that a version refers to.
    private func addVersions(of names: ArraySlice<KeyName>, _ loaded: inout ReadResults) throws {
        for name in names {
            let versions: [RecordVersion] = try rowCache.versions(of: name, in: snapshot)
            loaded.keys[name] = versions
            var previousNode: NodeID?
            func addLogs(_ node: NodeID) throws {
                if node != previousNode { try addNodeLogs(name.scope, node, loaded: &loaded) }
                previousNode = node
            }
            for version in versions {
                try addLogs(version.dot.author.node)
                for dot in version.record.context.dots { try addLogs(dot.author.node) }
            }
        }
    }

    private func addNodeLogs(_ scope: Scope, _ node: NodeID, loaded: inout ReadResults) throws {
        let name = NodeLogsID(scope: scope, node: node)
        if loaded.logsByNode[name] == nil { loaded.logsByNode[name] = try snapshot.nodeLogs(name) }
    }

    private func addCommits(_ reads: ReadSet, _ loaded: inout ReadResults) throws {
        for (log, ranges) in reads.commits {
            loaded.commits[log] = try commits(of: log, ranges, withRows: true)
        }
        for (log, ranges) in reads.commitsWithoutRows {
            loaded.commits[log] = try commits(of: log, ranges, withRows: false)
        }
        for log in reads.lastCommits {
            loaded.lastCommits[log] = try snapshot.verifier.lastCommit(of: log)
            loaded.lastHeaders[log] = try snapshot.end(of: log).map { ($0.header, $0.signature) }
        }
        for (log, ranges) in reads.records {
            var all: [(version: RecordVersion, isLive: Bool)] = []
            let headers =
                (loaded.commits[log] ?? []).map(\.header)
                + [loaded.lastHeaders[log]?.header].compactMap(\.self)
            for range in Self.extended(ranges, headers) {
                all += try snapshot.verifier.records(of: log, in: range).map {
                    ($0.version, $0.isLive)
                }
            }
            loaded.records[log] = all
        }
        for (log, sequences) in reads.commitGaps {
            loaded.commitGaps[log] = try sequences.sorted().map { sequence in
                CommitGap(
                    before: try snapshot.verifier.nearest(to: sequence, of: log, isBefore: true),
                    after: try snapshot.verifier.nearest(to: sequence, of: log, isBefore: false))
            }
        }
    }

    /// Extends ranges to cover the commits that overlap them, and merges those that touch.
    private static func extended(
        _ ranges: [ClosedRange<UInt64>], _ commits: [CommitHeader]
    ) -> [ClosedRange<UInt64>] {
        let ranges = merged(ranges)
        let overlapping = commits.map(\.range).filter { span in
            ranges.contains { $0.overlaps(span) }
        }
        return merged(ranges + overlapping)
    }

    private static func merged(_ ranges: [ClosedRange<UInt64>]) -> [ClosedRange<UInt64>] {
        var all: [ClosedRange<UInt64>] = []
        for range in ranges.sorted(by: { $0.lowerBound < $1.lowerBound }) {
            let precedingSequence: UInt64 = max(range.lowerBound, 1) - 1
            if let last = all.last, last.upperBound >= precedingSequence {
                all[all.count - 1] = last.lowerBound...max(last.upperBound, range.upperBound)
            } else {
                all.append(range)
            }
        }
        return all
    }

    private func commits(
        of log: LogName, _ ranges: [ClosedRange<UInt64>], withRows: Bool
    ) throws -> [StoredCommit] {
        guard let logKey = try snapshot.caches.key(db, log) else { return [] }
        var all: [UInt64: StoredCommit] = [:]
        // Each commit is read once, however many of its records are asked for.
        var covered: UInt64 = 0
        for range in Self.merged(ranges) where range.upperBound > covered {
            for commit in try snapshot.verifier.commits(of: log, logKey, overlapping: range)
            where all[commit.header.first] == nil {
                all[commit.header.first] =
                    withRows ? try snapshot.verifier.withRows(commit, logKey) : commit
                covered = max(covered, commit.header.last)
            }
        }
        return all.values.sorted { $0.header.first < $1.header.first }
    }

    /// The last sequence number of each of a node's logs.
    func logs(of node: NodeID) throws -> [LogName: UInt64] {
        let rows = try db.rows(
            """
            SELECT scope.name AS scope, life AS generation, frontier FROM log
            JOIN author ON author.id = log.author JOIN scope ON scope.id = log.scope
            WHERE node = ? AND frontier > 0
            """, .fixed(node)
        ) { row -> (LogName, UInt64)? in
            guard let scope = Scope(row["scope"].text) else { return nil }
            let author = Author(node: node, generation: WriterGeneration(row["generation"].bits))
            return (LogName(scope: scope, author: author), row["frontier"].sequence)
        }
        return Dictionary(rows.compactMap(\.self), uniquingKeysWith: max)
    }

    private func superseded(by log: LogName, _ range: ClosedRange<UInt64>) throws -> [ScopedVersion]
    {
        guard let logKey = try snapshot.caches.key(db, log) else { return [] }
        return try snapshot.verifier.records(
            """
            WHERE by_author = ? AND scope = ? AND by_sequence BETWEEN ? AND ? AND gone IS NOT NULL
            """, .int(logKey.author), .int(logKey.scope), .sequence(range.lowerBound),
            .sequence(range.upperBound)
        ).map { ScopedVersion(scope: $0.log.scope, version: $0.version) }
    }

    private func superseded(of name: NodeLogsID) throws -> [ScopedVersion] {
        var all: [ScopedVersion] = []
        for generation in try snapshot.nodeLogs(name).heads.all.keys.sorted() {
            let log = LogName(
                scope: name.scope, author: Author(node: name.node, generation: generation))
            guard let logKey = try snapshot.caches.key(db, log) else { continue }
            all += try snapshot.verifier.records(
                "WHERE scope = ? AND author = ? AND gone IS NOT NULL", .int(logKey.scope),
                .int(logKey.author)
            ).map { ScopedVersion(scope: $0.log.scope, version: $0.version) }
        }
        return all
    }

    /// Scans the superseded records once. `SQLiteChanges` then keeps the cached totals current.
    private func undoBucketUsage() throws -> [UndoBucket: UndoUsage] {
        if let cached = snapshot.caches.undoBucketUsage { return cached }
        var usage: [UndoBucket: UndoUsage] = [:]
        try db.each(
            """
            SELECT undo AS undo_bucket, count(*) AS row_count, sum(length(bytes)) AS byte_count
            FROM record WHERE gone IS NOT NULL GROUP BY undo
            """, list: []
        ) { row in
            let bucket = UndoBucket(number: row["undo_bucket"].int)
            usage[bucket, default: UndoUsage()].rows += Int(clamping: row["row_count"].int)
            usage[bucket, default: UndoUsage()].bytes += Int(clamping: row["byte_count"].int)
            return true
        }
        snapshot.caches.undoBucketUsage = usage
        return usage
    }

    /// Converts each row as it is read, so that only one record's value is in memory at a time.
    private func oldestSuperseded(_ bucket: UndoBucket, _ count: Int) throws -> [SupersededRow] {
        var all: [SupersededRow] = []
        try db.each(
            """
            SELECT \(RowVerifier.recordColumns) FROM record WHERE undo = ? AND gone IS NOT NULL
            ORDER BY gone LIMIT ?
            """, list: [.int(bucket.number), .int(Int64(count))]
        ) { row in
            if let record = try snapshot.verifier.record(row) {
                all.append(
                    SupersededRow(
                        log: record.log, sequence: record.version.dot.sequence,
                        id: record.version.id, bucket: bucket,
                        byteCount: snapshot.cipher.storedByteCount(record.bytes.count),
                        stamp: record.version.record.stamp))
            }
            return true
        }
        return all
    }

    /// Finds live records, other than counters, whose signed commit is lost (table `damage`).
    private func unsignedRecords(_ limit: Int) throws -> [ScopedVersion] {
        try snapshot.verifier.records(
            """
            WHERE gone IS NULL AND merge <> ? AND (scope, author, sequence) IN
                (SELECT scope, author, sequence FROM damage) LIMIT ?
            """, .int(Int64(MergeKind.counter.rawValue)), .int(Int64(limit))
        ).map { ScopedVersion(scope: $0.log.scope, version: $0.version) }
    }
}
