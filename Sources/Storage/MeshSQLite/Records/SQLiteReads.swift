// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshSQL
internal import MeshStore
internal import MeshTrust

/// Queries for the change feed, counts, forks and certificates. `Schema` explains the tables.
extension SQLiteSnapshot {
    /// Merges live records (`gone IS NULL`) and removals (`notice`) by feed position (`arrival`).
    func feed(after position: FeedPosition, limit: Int) throws -> [FeedEntry] {
        var page = FeedPage(after: position, limit: limit)
        try page.read(
            db,
            """
            SELECT \(RowVerifier.recordColumns) FROM record WHERE arrival > ? AND gone IS NULL
            ORDER BY arrival LIMIT ?
            """
        ) { row in
            try verifier.record(row).map {
                .added($0.log.scope, $0.version, at: FeedPosition(column: $0.feedPosition))
            }
        }
        try page.read(
            db,
            """
            SELECT arrival AS position, scope.name, key FROM notice
            JOIN scope ON scope.id = notice.scope WHERE arrival > ? ORDER BY arrival LIMIT ?
            """
        ) { row in
            guard let scope = Scope(row["name"].text),
                let key = try? RecordKey(validating: row["key"].bytes)
            else { return nil }
            return .removed(
                KeyName(scope: scope, key: key), at: FeedPosition(column: row["position"].sequence))
        }
        return page.entries
    }

    func feedPositions(
        in scope: Scope, from low: [UInt8], before high: [UInt8], limit: Int
    ) throws -> [FeedPosition] {
        guard let id = try caches.scopeID(db, scope) else { return [] }
        return try db.rows(
            """
            SELECT arrival FROM record WHERE scope = ?1 AND gone IS NULL AND key >= ?2 AND key < ?3
            UNION ALL SELECT arrival FROM notice WHERE scope = ?1 AND key >= ?2 AND key < ?3
            LIMIT ?4
            """, .int(id), .text(low), .text(high), .int(Int64(limit))
        ) { FeedPosition(column: $0.only.sequence) }
    }

    func feedScopes() throws -> [Scope] {
        try db.rows("SELECT name FROM scope") { Scope($0.only.text) }.compactMap { $0 }
    }

    func metadata(_ name: String) throws -> [UInt8]? { try Meta.get(db, "mark/" + name) }

    /// Selects the notices up to the position ?1, in the scope named ?2 or in all if that is null.
    static let notices: String = """
        notice WHERE arrival <= ?1
        AND (?2 IS NULL OR scope = (SELECT id FROM scope WHERE name = ?2))
        """

    func lastRemovals(of scope: Scope?, through position: FeedPosition, limit: Int) throws
        -> [Scope: FeedPosition]
    {
        var found: [Scope: FeedPosition] = [:]
        let name: SQLValue = scope.map { SQLValue.text($0.description) } ?? .null
        try db.each(
            """
            SELECT name, max(arrival) AS position FROM
            (SELECT scope AS id, arrival FROM \(Self.notices) ORDER BY arrival LIMIT ?3)
            JOIN scope USING (id) GROUP BY name
            """, list: [.sequence(position.column), name, .int(Int64(limit))]
        ) { row in
            if let scope = Scope(row["name"].text) { found[scope] = row["position"].position }
            return true
        }
        return found
    }

    func firstFeedPosition(
        of log: LogName, after sequence: UInt64, limit: Int
    ) throws -> (position: FeedPosition?, count: Int) {
        guard let key = try caches.key(db, log) else { return (nil, 0) }
        let result = try db.first(
            """
            SELECT min(arrival) AS position, count(*) AS count FROM (SELECT arrival FROM record
            WHERE scope = ? AND author = ? AND sequence > ? AND gone IS NULL LIMIT ?)
            """, .int(key.scope), .int(key.author), .sequence(sequence), .int(Int64(limit))
        ) { (position: $0["position"].position, count: Int($0["count"].int)) }
        return result ?? (nil, 0)
    }

    /// Returns `position` if a consumer can resume the change feed there, and otherwise nil.
    ///
    /// Each start of the server or step back of its clock begins a section of the feed, called an
    /// *epoch*. A cursor consists of a position and the epoch in which the server issued it.
    func resume(_ position: FeedPosition, of epoch: [UInt8]) throws -> FeedPosition? {
        let epochs = try db.rows("SELECT name, start FROM epoch ORDER BY start, number") {
            (name: $0["name"].bytes, start: $0["start"].sequence)
        }
        guard let index = epochs.firstIndex(where: { $0.name == epoch }) else { return nil }
        // A cursor past the end of its epoch has seen changes that were lost, so it is refused.
        let end = try epochs[(index + 1)...].first?.start ?? StoredCounters.read(db).feedEnd
        guard position.column <= end else { return nil }
        let isBoundary = position.column == end || epochs.contains { $0.start == position.column }
        return try isBoundary || hasRow(position) ? position : nil
    }

    /// Whether any row has this feed position. If none has, the cursor may belong to a history that
    /// was lost when the host was restored from a snapshot.
    private func hasRow(_ position: FeedPosition) throws -> Bool {
        // Overwriting a record also takes a feed position, which is stored in `gone`. The only
        // index on that column is `(undo, gone)`. `undo` names the quota that retains the row. To
        // use the index, the query collects all quotas in `share`, and does one lookup for each.
        try db.first(
            """
            WITH RECURSIVE share(number) AS (
                SELECT min(undo) FROM record WHERE gone IS NOT NULL UNION ALL
                SELECT (SELECT min(undo) FROM record WHERE gone IS NOT NULL AND undo > number)
                FROM share WHERE number IS NOT NULL)
            SELECT 1 WHERE ?1 = 0 OR EXISTS(SELECT 1 FROM record WHERE arrival = ?1)
            OR EXISTS(SELECT 1 FROM share JOIN record ON undo = number AND gone = ?1)
            OR EXISTS(SELECT 1 FROM notice WHERE arrival = ?1)
            """, .sequence(position.column)
        ) { _ in true } ?? false
    }

    /// Counts the records ever written to each scope, by adding up the lengths (`frontier`) of the
    /// logs. Old logs may have been deleted. Their lengths come from *summaries*, the signed lists
    /// in which a server states where its old logs end.
    func knownCounts() throws -> [Scope: UInt64] {
        var endsByScope: [Int64: [Dot]] = [:]
        try db.each(
            """
            SELECT scope, node, life AS generation, frontier FROM log
            JOIN author ON author.id = log.author
            """
        ) { row in
            guard let author: Author = row.author else { return true }
            let end = Dot(author: author, sequence: row["frontier"].sequence)
            endsByScope[row["scope"].int, default: []].append(end)
            return true
        }
        var counts: [Scope: UInt64] = [:]
        for (id, ends) in endsByScope {
            let hasSummaries = ends.contains(where: \.author.generation.isSummary)
            let summaries = hasSummaries ? try SQLiteLogs.summaries(in: id, db) : []
            let count = ComparedLogs.knownCount(ends: ends, summaries: summaries)
            if count > 0, let scope = try caches.scope(db, id) { counts[scope] = count }
        }
        return counts
    }

    func liveCount(in scope: Scope) throws -> Int {
        guard let id = try caches.scopeID(db, scope) else { return 0 }
        return try LiveCounts.live(in: id, db)
    }

    /// How many records must be refetched from peers because of corruption.
    func lostRecordCount(in scope: Scope?) throws -> Int {
        guard let scope else { return try db.integer("SELECT count(*) FROM damage") }
        guard let id = try caches.scopeID(db, scope) else { return 0 }
        return try db.first("SELECT count(*) FROM damage WHERE scope = ?", .int(id)) {
            Int($0.only.int)
        } ?? 0
    }

    func holes(in log: LogName, limit: Int) throws -> [UInt64] {
        guard let key = try caches.key(db, log) else { return [] }
        let sequences: [UInt64] = try db.rows(
            """
            SELECT sequence FROM damage WHERE scope = ?1 AND author = ?2 AND NOT EXISTS (
            SELECT 1 FROM record WHERE scope = ?1 AND author = ?2 AND sequence = damage.sequence
            AND gone IS NULL)
            ORDER BY sequence LIMIT ?3
            """, .int(key.scope), .int(key.author), .int(Int64(limit))
        ) { $0.only.sequence }
        // The table has no checksums.
        return sequences.filter { (1...Dot.sequenceMax).contains($0) }
    }

    /// The logs with signed proof of their length, or of a fork (two commits at one position).
    func logsWithEvidence(in scope: Scope?) throws -> [LogName] {
        let id = try scope.map { try caches.scopeID(db, $0) ?? 0 }  // No row has the scope ID 0.
        return try db.rows(
            "SELECT DISTINCT scope, author FROM evidence WHERE ?1 IS NULL OR scope = ?1",
            id.map { .int($0) } ?? .null
        ) { $0.logKey }.compactMap { try caches.logName(db, $0) }
    }

    /// If a server signs two commits for one log position, only one commit takes effect. The other
    /// is kept in the table `loser`. Returns the servers that have a commit in that table.
    func nodesWithLosingCommits() throws -> [NodeID] {
        try db.rows("SELECT DISTINCT node FROM loser WHERE bytes IS NOT NULL") { $0.only.fixed() }
            .compactMap(\.self)
    }

    func losingCommits(
        of node: NodeID, after number: UInt64, limit: Int
    ) throws -> [(number: UInt64, message: CommitsMessage?)] {
        try db.rows(
            """
            SELECT number, bytes FROM loser WHERE node = ? AND number > ? AND bytes IS NOT NULL
            ORDER BY number LIMIT ?
            """, .fixed(node), .sequence(number), .int(Int64(limit))
        ) { row in
            let bytes: [UInt8] = cipher.decrypted(row["bytes"].bytes)
            return (row["number"].sequence, try? CommitsMessage(decoding: bytes))
        }
    }

    func certificates() throws -> [Certificate] {
        try db.rows("SELECT bytes FROM certificate") { $0.only.bytes }
            .compactMap { trust.verified($0) }
    }

    func revocations() throws -> [Revocation] { try trust.revocations(db) }

    func retiredNodes() throws -> [NodeID] { try trust.retiredNodes(db) }

    func retiredCertificates() throws -> [Certificate] { try trust.retiredCertificates(db) }

    func byteCount() throws -> Int {
        try db.integer("SELECT page_count * page_size FROM pragma_page_count(), pragma_page_size()")
    }
}
