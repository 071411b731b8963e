// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshSQL

/// Reads the heads of logs. A head holds a log's last sequence number (`frontier`) and last hash.
///
/// A server starts new logs at each reboot, and the column `life` tells these logs apart. So that
/// old logs can be deleted, the server signs a *summary*, which lists where each old log ends. A
/// summary is stored as a log without records.
///
/// The returned heads have an empty `lineage` (the list of earlier logs that a log continues). Use
/// `NodeLogsReader` to read that list too.
final class LogHeadReader {
    private let db: Database
    private let caches: SQLiteCaches
    private let verifier: RowVerifier
    private let mesh: MeshID
    private var cachedSummarisedLogs: [Int64: [Author: UInt64]] = [:]

    init(_ db: Database, caches: SQLiteCaches, verifier: RowVerifier, mesh: MeshID) {
        self.db = db
        self.caches = caches
        self.verifier = verifier
        self.mesh = mesh
    }

    func head(of log: LogName) throws -> LogHead {
        guard let key = try caches.key(db, log), let row = try verifier.logRow(key, log) else {
            return .none
        }
        return LogHead(
            frontier: row.frontier, id: row.head, lineage: [],
            evidence: LogHead.Evidence(try evidence(of: log).map(\.header), in: mesh),
            firstCorrupt: try firstCorrupt(key))
    }

    /// Omits the summaries, and the logs that a summary covers and that have no live records.
    func heads(in scope: Scope, limit: Int) throws -> [(log: LogName, head: LogHead)] {
        guard let id = try caches.scopeID(db, scope) else { return [] }
        let corrupt = try db.rows(
            "SELECT author, min(sequence) AS first FROM damage WHERE scope = ? GROUP BY author",
            .int(id)
        ) { ($0["author"].int, max($0["first"].sequence, 1)) }
        let firstCorruptByLog = Dictionary(corrupt, uniquingKeysWith: min)
        let withEvidence = Set(
            try db.rows("SELECT author FROM evidence WHERE scope = ?", .int(id)) { $0.only.int })
        let hasSummaries: Bool = try !SQLiteLogs.summaryKeys(in: id, db).isEmpty
        var heads: [(log: LogName, head: LogHead)] = []
        try db.each(
            """
            SELECT log.author, node, life AS generation, frontier, header, signature, head,
            log.sum AS checksum FROM log JOIN author ON author.id = log.author
            WHERE log.scope = ? ORDER BY log.author DESC
            """, list: [.int(id)]
        ) { row in
            guard let author: Author = row.author else { return true }
            let log = LogName(scope: scope, author: author)
            let key = LogKey(scope: id, author: row["author"].int)
            guard Checksums.isIntactHead(key, row) else {
                verifier.report(.head(log))
                return true
            }
            let frontier: UInt64 = row["frontier"].sequence
            if author.generation.isSummary { return true }
            // The summaries list every past reboot, so only an empty log is worth reading them.
            if hasSummaries, try !SQLiteLogs.hasLiveRecords(key, db) {
                let listedEnd: UInt64 = try summarisedLogs(in: scope)[author] ?? 0
                if listedEnd >= max(frontier, 1) { return true }
            }
            let logEvidence =
                withEvidence.contains(key.author)
                ? LogHead.Evidence(try evidence(of: log).map(\.header), in: mesh) : nil
            let head = LogHead(
                frontier: frontier, id: row["head"].digest, lineage: [],
                evidence: logEvidence, firstCorrupt: firstCorruptByLog[key.author])
            heads.append((log, head))
            return heads.count < limit
        }
        return heads
    }

    /// The first record that must be refetched from a peer. The table `damage` lists them.
    /// Sequence numbers start at 1, so a stored 0 is read as 1.
    func firstCorrupt(_ log: LogKey) throws -> UInt64? {
        try db.first(
            "SELECT sequence FROM damage WHERE scope = ? AND author = ? ORDER BY sequence LIMIT 1",
            .int(log.scope), .int(log.author)
        ) { max($0.only.sequence, 1) }
    }

    /// Signed headers that prove the log's length, or a fork (two commits at one position).
    func evidence(of log: LogName) throws -> [(header: CommitHeader, signature: Signature)] {
        guard let key = try caches.key(db, log) else { return [] }
        return try db.rows(
            "SELECT header, signature FROM evidence WHERE scope = ? AND author = ? ORDER BY first",
            .int(key.scope), .int(key.author)
        ) { row -> (header: CommitHeader, signature: Signature)? in
            guard let header = try? CommitHeader(decoding: row["header"].bytes), header.log == log,
                let signature = Signature(row["signature"].bytes),
                header.isSigned(signature, in: mesh)
            else { return nil }
            return (header, signature)
        }.compactMap(\.self)
    }

    /// The last sequence number of each log that a summary lists.
    func summarisedLogs(in scope: Scope) throws -> [Author: UInt64] {
        guard let id = try caches.scopeID(db, scope) else { return [:] }
        if let cached = cachedSummarisedLogs[id] { return cached }
        let ends = try SQLiteLogs.summaries(in: id, db).flatMap(\.inheritedEnds)
        let summarised = Dictionary(ends.map { ($0.author, $0.sequence) }, uniquingKeysWith: max)
        cachedSummarisedLogs = [id: summarised]
        return summarised
    }
}
