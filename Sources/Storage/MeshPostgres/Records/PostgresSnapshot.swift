// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Implements `RecordSnapshot`, which documents these reads, on one PostgreSQL transaction.
///
/// A record is *live* until a newer record overwrites it. The overwritten row is kept, so that the
/// overwrite can be undone. The table `record` tracks this in three columns:
/// - `arrival`: the record's position in the change feed.
/// - `gone`: the feed position of the overwrite; NULL while the record is live.
/// - `share` (`undoBucket` in Swift): the space quota that pays for the kept row; NULL while live.
///
/// To select live records, a query tests either `gone` or `share`, whichever its index requires.
/// Many helpers return a `Deferred` query, whose `get()` waits for the rows.
final class PostgresSnapshot: RecordSnapshot {
    private let session: Session
    private let revoked: RevokedLogs
    private let digests: DigestCache
    private let records: RecordQueries
    private let logs: LogQueries
    private let trustRows: TrustTables
    private var readAhead: ReadAhead

    init(_ session: Session, revoked: RevokedLogs, digests: DigestCache) {
        self.session = session
        self.revoked = revoked
        self.digests = digests
        records = RecordQueries(session: session)
        logs = LogQueries(session: session)
        trustRows = TrustTables(session: session)
        readAhead = ReadAhead(records)
    }

    var mesh: MeshID { session.mesh }
    /// Caches the lists of revoked nodes' commits that remain valid.
    var inventories: InventoryCache { session.trust.inventories }
    var corruptItems: Set<CorruptItem> { session.corruptItems }
    var recordsRead: Int { session.recordsRead }
    private var store: SQL { session.store }

    /// Several stores share the tables. This selects our rows in one scope, or in all if nil.
    private func within(_ scope: Scope?) -> SQL {
        scope.map { "store = \(store) AND scope = \($0)" } ?? "store = \(store)"
    }

    func fetch(_ reads: ReadSet) throws -> ReadResults {
        var logsByNode: [NodeLogsID: NodeLogs] = [:]
        var loaded = try ReadSetLoader(session).load(reads, logsByNode: &logsByNode)
        loaded.revokedLogs = revoked
        // This snapshot may be out of date, so bypass the certificate cache that the writer uses.
        for node in reads.certificates {
            loaded.certificates[node] = try session.trust.storedCertificates(of: node, trustRows)
        }
        if reads.undoBucketUsage {
            loaded.undoBucketUsage = try UndoLedger.load(session).get().byBucket
        }
        try addInventories(reads, &loaded)
        loaded.corruption = corruptItems
        return loaded
    }

    // MARK: Keys

    func versions(of key: KeyName) throws -> [(version: RecordVersion, position: FeedPosition)] {
        try readAhead.versions(of: key).map(\.withPosition)
    }

    func keys(
        in scope: Scope, from start: [UInt8], including: Bool, limit: Int
    ) throws -> [[UInt8]] {
        let bound: SQL = including ? "key >= \(start)" : "key > \(start)"
        let keys = try session.rows(
            """
            SELECT DISTINCT key FROM holdfast.record WHERE \(within(scope)) AND gone IS NULL
            AND \(bound) ORDER BY key LIMIT \(limit)
            """
        ).map { $0.only.bytes }
        planReadAhead(of: keys, in: scope)
        return keys
    }

    func hasSiblings(_ key: KeyName) throws -> Bool { try readAhead.hasSiblings(key) }

    func liveRows(in scope: Scope, _ bound: KeyBound, visit: (VerifiedRow) throws -> Bool) throws {
        try records.liveRows(in: scope, bound, visit: visit)
    }

    func keysWithSiblings(
        in scope: Scope, after start: [UInt8], limit: Int
    ) throws -> (keys: [[UInt8]], next: [UInt8]?) {
        let rows = try session.rows(
            """
            SELECT key, count(*) AS count FROM holdfast.record WHERE \(within(scope))
            AND gone IS NULL AND key > \(start) GROUP BY key ORDER BY key LIMIT \(limit + 1)
            """)
        let page = rows.prefix(limit)
        let keys = page.filter { $0["count"].int > 1 }.map { $0["key"].bytes }
        planReadAhead(of: keys, in: scope)
        return (keys, rows.count > limit ? page.last?["key"].bytes : nil)
    }

    private func planReadAhead(of keys: [[UInt8]], in scope: Scope) {
        readAhead.expect(
            keys.compactMap { try? KeyName(scope: scope, key: RecordKey(validating: $0)) })
    }

    // MARK: Logs

    /// Returns the head of each log in `scope`, newest log first. A head's *evidence* is signed
    /// proof of the log's length, or of a fork (two commits at one position).
    ///
    /// A *summary* is a log without records that lists where a node's old logs end. The result
    /// omits summaries. The result also omits an old log that a summary covers, unless the old log
    /// still has live records.
    func heads(in scope: Scope, limit: Int) throws -> [(log: LogName, head: LogHead)] {
        let evidenceQuery = logs.evidence(where: within(scope))
        let headRows = try logs.headRows(where: "\(within(scope)) ORDER BY number DESC").get()
        let generations = ScopeGenerations(
            summaries: headRows.filter(\.log.author.generation.isSummary).map(\.signed.header))
        let summarised = headRows.filter {
            generations.isSummarised($0.log.author, through: $0.head.frontier)
        }
        let emptyLogs = try records.emptyLogs(among: summarised.map(\.log), liveOnly: true).get()
        let evidence = try evidenceQuery.get()
        return headRows.filter {
            !$0.log.author.generation.isSummary && !emptyLogs.contains($0.log)
        }
        .prefix(limit)
        .map { headRow in
            var head = headRow.head
            head.evidence = logs.forkEvidence(by: evidence[headRow.log])
            return (headRow.log, head)
        }
    }

    func head(of log: LogName) throws -> LogHead {
        let evidenceQuery = logs.evidence(where: session.within(log))
        guard var head = try logs.headRows(where: session.within(log)).get().first?.head else {
            return .none
        }
        head.evidence = logs.forkEvidence(by: try evidenceQuery.get()[log])
        return head
    }

    func end(
        of log: LogName
    ) throws -> (frontier: UInt64, header: CommitHeader, signature: Signature)? {
        try logs.headRows(where: session.within(log)).get().first
            .map { ($0.head.frontier, $0.signed.header, $0.signed.signature) }
    }

    private func summaries(in scope: Scope?) -> Deferred<[CommitHeader]> {
        logs.headRows(where: "\(within(scope)) AND \(LogQueries.isSummary)").map {
            $0.map(\.signed.header)
        }
    }

    func summarisedLogs(in scope: Scope) throws -> [Author: UInt64] {
        let listedEnds = try summaries(in: scope).get().flatMap(\.inheritedEnds)
        return Dictionary(listedEnds.map { ($0.author, $0.sequence) }, uniquingKeysWith: max)
    }

    /// How many records each scope has ever had, including those of deleted logs.
    func knownCounts() throws -> [Scope: UInt64] {
        let summaryQuery = summaries(in: nil)
        var ends: [Scope: [Dot]] = [:]
        for row in try session.rows(
            "SELECT scope, author, frontier FROM \(session.logs) l WHERE store = \(store)")
        {
            let log = try row.log()
            ends[log.scope, default: []].append(
                Dot(author: log.author, sequence: row["frontier"].unsigned))
        }
        let summaries = Dictionary(grouping: try summaryQuery.get(), by: \.scope)
        return ends.reduce(into: [:]) { counts, entry in
            let count = ComparedLogs.knownCount(
                ends: entry.value, summaries: summaries[entry.key] ?? [])
            if count > 0 { counts[entry.key] = count }
        }
    }

    // MARK: Records and commits

    func liveRecords(
        of log: LogName, after sequence: UInt64, limit: Int
    ) throws -> [(version: RecordVersion, position: FeedPosition)] {
        let rows = try records.verified(where: live(in: log, after: sequence, limit: limit)).get()
        readAhead.expect(rows.map { KeyName(scope: log.scope, key: $0.version.record.key) })
        return rows.map(\.withPosition)
    }

    func liveIDs(
        of log: LogName, after sequence: UInt64, limit: Int
    ) throws -> [(sequence: UInt64, id: Digest)] {
        try session.rows(
            """
            SELECT sequence, id FROM holdfast.record
            WHERE sequence NOT IN (SELECT sequence FROM holdfast.hole WHERE \(session.within(log)))
            AND \(live(in: log, after: sequence, limit: limit))
            """
        ).map { ($0["sequence"].unsigned, $0["id"].digest) }
    }

    func firstFeedPosition(
        of log: LogName, after sequence: UInt64, limit: Int
    ) throws -> (position: FeedPosition?, count: Int) {
        let row = try session.rows(
            """
            SELECT min(arrival) AS position, count(*) AS count FROM (SELECT arrival
            FROM holdfast.record WHERE \(live(in: log, after: sequence, limit: limit))) r
            """)[0]
        return (row["position"].position, row["count"].int)
    }

    private func live(in log: LogName, after sequence: UInt64, limit: Int) -> SQL {
        """
        \(session.within(log)) AND sequence > \(sequence) AND share IS NULL
        ORDER BY sequence LIMIT \(limit)
        """
    }

    func rows(of log: LogName, in range: ClosedRange<UInt64>) throws -> [StoredRow] {
        try readAhead.records(of: log, in: range).map {
            StoredRow(
                $0.version, bytes: $0.bytes, isLive: $0.undoBucket == nil,
                position: $0.supersededAt ?? $0.position)
        }
    }

    func metadata(_ name: String) throws -> [UInt8]? {
        try MetadataTable(session: session).value(of: name).get()
    }

    func lastRemovals(of scope: Scope?, through position: FeedPosition, limit: Int) throws
        -> [Scope: FeedPosition]
    {
        try FeedQueries(session: session).lastRemovals(of: scope, through: position, limit: limit)
    }

    func commits(
        of log: LogName, after sequence: UInt64, limit: Int
    ) throws -> (commits: [StoredCommit], next: UInt64?) {
        try CommitQueries(session: session).page(of: log, after: sequence, limit: limit)
    }

    func commit(of log: LogName, containing sequence: UInt64) throws -> StoredCommit? {
        let span = Span(log: log, range: sequence...sequence)
        return try CommitQueries(session: session).overlapping([span]).get().first
    }

    func commits(
        afterScrub cursor: ScrubCursor, limit: Int
    ) throws -> (commits: [StoredCommit], next: ScrubCursor?) {
        try CommitQueries(session: session).page(after: cursor, limit: limit)
    }

    // MARK: Feed

    func feed(after position: FeedPosition, limit: Int) throws -> [FeedEntry] {
        try feed(where: "arrival > \(position.column)", limit: limit)
    }

    func feed(at positions: [FeedPosition]) throws -> [FeedEntry] {
        let columns: [UInt64] = positions.map(\.column)
        return try feed(where: "arrival = ANY(\(each: columns))", limit: positions.count)
    }

    func feedPositions(
        in scope: Scope, from low: [UInt8], before high: [UInt8], limit: Int
    ) throws -> [FeedPosition] {
        let range: SQL =
            "\(within(scope)) AND key >= \(low) AND key < \(high) ORDER BY key LIMIT \(limit)"
        return try session.rows(
            """
            (SELECT arrival FROM holdfast.record WHERE gone IS NULL AND \(range))
            UNION ALL (SELECT arrival FROM holdfast.notice WHERE \(range)) LIMIT \(limit)
            """
        ).compactMap { $0.only.position }
    }

    func feedScopes() throws -> [Scope] {
        try session.rows("SELECT scope FROM holdfast.tally WHERE store = \(store)")
            .compactMap { Scope($0.only.text) }
    }

    private func feed(where condition: SQL, limit: Int) throws -> [FeedEntry] {
        let page = try FeedQueries(session: session).page(where: condition, limit: limit)
        readAhead.expect(page.map(\.key))
        return page.map(\.entry)
    }

    func resume(_ position: FeedPosition, of epoch: [UInt8]) throws -> FeedPosition? {
        try FeedQueries(session: session).canResume(at: position, of: epoch) ? position : nil
    }

    // MARK: Counts

    func liveCount(in scope: Scope) throws -> Int {
        // While an overlay exists, it holds changes that have not yet reached the table `tally`.
        let liveCounts: SQL = session.overlay?.liveCounts ?? "holdfast.tally"
        return try session.rows("SELECT live FROM \(liveCounts) t WHERE \(within(scope))").first?
            .only.int ?? 0
    }

    /// How many records must be refetched from peers because of corruption.
    func lostRecordCount(in scope: Scope?) throws -> Int {
        try session.rows("SELECT count(*) FROM holdfast.hole WHERE \(within(scope))")[0].only.int
    }

    func holes(in log: LogName, limit: Int) throws -> [UInt64] {
        try session.rows(
            """
            SELECT sequence FROM holdfast.hole AS lost WHERE \(session.within(log)) AND sequence > 0
            AND NOT EXISTS (SELECT FROM holdfast.record
            WHERE \(session.within(log)) AND sequence = lost.sequence AND gone IS NULL)
            ORDER BY sequence LIMIT \(limit)
            """
        ).map { $0["sequence"].unsigned }
    }

    /// The size of the tables, which all stores of the database share.
    func byteCount() throws -> Int {
        try session.rows(
            """
            SELECT sum(pg_total_relation_size(oid))::bigint FROM pg_class
            WHERE relnamespace = 'holdfast'::regnamespace AND relkind = 'r'
            """)[0].only.int
    }

    // MARK: Forks and trust

    func logsWithEvidence(in scope: Scope?) throws -> [LogName] {
        try session.rows(
            "SELECT DISTINCT scope, author FROM holdfast.evidence WHERE \(within(scope))"
        ).map { try $0.log() }
    }

    func evidence(of log: LogName) throws -> [(header: CommitHeader, signature: Signature)] {
        try logs.evidence(where: session.within(log)).get()[log]?.map { ($0.header, $0.signature) }
            ?? []
    }

    func nodesWithLosingCommits() throws -> [NodeID] {
        try session.rows(
            "SELECT DISTINCT node FROM holdfast.loser WHERE store = \(store) AND bytes IS NOT NULL"
        ).compactMap { NodeID($0.only.bytes) }
    }

    func losingCommits(
        of node: NodeID, after number: UInt64, limit: Int
    ) throws -> [(number: UInt64, message: CommitsMessage?)] {
        try ForkTables(session: session).losingCommits(of: node, after: number, limit: limit)
    }

    func certificates() throws -> [Certificate] {
        try trustRows.certificateRows().compactMap { session.trust.verified($0.bytes) }
    }

    func revocations() throws -> [Revocation] { try session.trust.revocations(trustRows) }

    func retiredNodes() throws -> [NodeID] { try session.trust.retiredNodes(trustRows) }

    func retiredCertificates() throws -> [Certificate] {
        try session.trust.retiredCertificates(trustRows)
    }

    // MARK: Digests, as last computed. `DigestIndex` brings them up to date.

    func scopes() -> [Scope] { digests.scopes }

    func trie(of scope: Scope) -> AuthorTrie { digests.trie(of: scope) }

    func children(of author: Author, in scope: Scope, level: Int, index: UInt64) throws -> [Digest]
    {
        let parent = DigestTables.TreeNode(LogName(scope: scope, author: author), level, at: index)
        let stored = try DigestTables(session: session).children(of: [parent]).get()
        return parent.children.map { stored[$0] ?? .zero }
    }

    func liveBits(of author: Author, in scope: Scope, leaf: UInt64) throws -> LeafBits {
        let slot = LogSlot(LogName(scope: scope, author: author), leaf)
        let records = try DigestTables(session: session).records(in: [slot]).get()[slot] ?? []
        return LeafBits(records.reduce(0) { $0 | 1 << UInt64($1.offset) })
    }
}
