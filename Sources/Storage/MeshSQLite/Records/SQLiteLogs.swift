// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshSQL

/// Queries for finding obsolete logs.
///
/// A server starts new logs at each reboot, so peers would have to compare ever more logs. The
/// server therefore signs a *summary*, which lists where each old log ends. A listed log without
/// live records is obsolete, and peers no longer compare that log.
enum SQLiteLogs {
    /// The intact summaries of a scope.
    static func summaries(in scope: Int64, _ db: Database) throws -> [CommitHeader] {
        try summaryKeys(in: scope, db).compactMap { try lastHeader(of: $0, db) }
    }

    static func summaryKeys(in scope: Int64, _ db: Database) throws -> [LogKey] {
        // A summary is stored as a log of its own, under a reserved writer generation (`life`).
        // These are the highest unsigned values, which SQLite sees as negative.
        try db.rows(
            """
            SELECT log.author FROM log JOIN author ON author.id = log.author
            WHERE log.scope = ? AND life BETWEEN ? AND -1
            """, .int(scope), .bits(WriterGeneration.firstSummary.value)
        ) { LogKey(scope: scope, author: $0.only.int) }
    }

    /// The last sequence number of a log, or nil if the table `log` has no row for the log.
    static func frontier(of log: LogKey, _ db: Database) throws -> UInt64? {
        try db.first(
            "SELECT frontier FROM log WHERE scope = ? AND author = ?", list: log.values
        ) { $0.only.sequence }
    }

    /// The header of a log's last commit; nil if it is missing or corrupt.
    static func lastHeader(of log: LogKey, _ db: Database) throws -> CommitHeader? {
        try db.first(
            """
            SELECT frontier, header, signature, head, sum AS checksum FROM log
            WHERE scope = ? AND author = ?
            """, .int(log.scope), .int(log.author)
        ) {
            Checksums.isIntactHead(log, $0) ? try? CommitHeader(decoding: $0["header"].bytes) : nil
        }
        .flatMap(\.self)
    }

    /// A log without live records has a Merkle root of zero. If the table `dirty` shows that the
    /// stored root is outdated, this looks for a live record (`gone IS NULL`) instead.
    static func hasLiveRecords(_ log: LogKey, _ db: Database) throws -> Bool {
        try db.first(
            """
            SELECT CASE WHEN EXISTS(SELECT 1 FROM dirty WHERE scope = ?1 AND author = ?2)
            THEN EXISTS(SELECT 1 FROM record WHERE scope = ?1 AND author = ?2 AND gone IS NULL)
            ELSE NOT EXISTS(
                SELECT 1 FROM root WHERE scope = ?1 AND author = ?2 AND root = zeroblob(32)) END
            """, .int(log.scope), .int(log.author)
        ) { $0.only.int != 0 } ?? true
    }

    /// Whether a log holds no record, live or superseded.
    static func isEmpty(_ log: LogKey, _ db: Database) throws -> Bool {
        try db.first(
            "SELECT 1 FROM record WHERE scope = ? AND author = ? LIMIT 1", list: log.values
        ) { _ in true } == nil
    }
}
