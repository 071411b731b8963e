// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshSQL
internal import MeshStore

/// The hashes that two servers compare to find out which records differ.
///
/// Each log has a Merkle tree, which is stored in the database. Each scope has a trie over the
/// roots of its logs' trees, which exists only in memory. A write does not rehash anything. The
/// write lists the changed leaf in the table `dirty`, and `update` rehashes the leaf later.
struct SQLiteDigests {
    /// Recomputing this many tree nodes costs less than a transaction that stores them.
    private static let unsavedNodesMax: Int = 16

    private(set) var logsByScopeID: [Int64: ComparedLogs] = [:]
    /// The recomputed Merkle leaves that the table `dirty` lists, and their ancestors.
    private(set) var unsaved = DigestRefresh()
    /// How many rows the writing connection had changed when `unsaved` was computed.
    private var lastChangeCount: Int?
    private(set) var areBuilt = false
    /// Every scope that has a row, including those that hold nothing.
    private(set) var directory = ScopeDirectory()
    private var lastScopeID: Int64 = 0

    /// Brings the digests up to date. Call it with writers excluded.
    ///
    /// - Returns: whether it has stored them and emptied the table `dirty`.
    mutating func update(in pool: DatabasePool, dirtyCount: Int) throws -> Bool {
        if !areBuilt { try pool.read { try build($0) } }
        guard dirtyCount > 0 else { return false }
        let changes: Int = try pool.withWriter { $0.totalChangesCount }
        guard changes != lastChangeCount else { return false }
        try pool.read { db in
            unsaved = try DigestRefresh(db)
            try apply(unsaved, db)
        }
        // A few new hashes can stay in memory. The first update is always stored, because it covers
        // the leaves that the previous process left. The removal of a log is stored too, because
        // the log's row in `author` cannot be deleted while `dirty` refers to that row.
        let isFirst: Bool = exchange(&lastChangeCount, with: changes) == nil
        let isLarge: Bool = max(dirtyCount, unsaved.hashes.count) > Self.unsavedNodesMax
        let hasRemovedLog: Bool = unsaved.logs.values.contains { $0 == nil }
        guard isFirst || isLarge || hasRemovedLog else { return false }
        do { try pool.write { try unsaved.persist($0) } } catch let error as StoreError
            where error.isWriteRefusal
        {
            return false
        }
        unsaved = DigestRefresh()
        return true
    }

    /// Loads the root of every log, once per process.
    private mutating func build(_ db: Database) throws {
        var states: [Int64: [LogState]] = [:]
        var invalidRoots: [LogKey] = []
        try db.each(
            """
            SELECT log.scope, log.author, node, life AS generation, frontier, root,
            root.sum AS root_checksum, header, signature, head, log.sum AS checksum FROM log
            JOIN author ON author.id = log.author
            LEFT JOIN root ON root.scope = log.scope AND root.author = log.author
            """
        ) { row in
            let key = row.logKey
            // Leave out a log with a corrupt head, so that a peer sends it again.
            guard let author: Author = row.author, Checksums.isIntactHead(key, row) else {
                return true  // Continue with the next row.
            }
            let root: Digest? = row["root"].fixed()
            if root.map({ Checksums.root(key, $0) }) != row["root_checksum"].bits {
                invalidRoots.append(key)
            }
            states[key.scope, default: []].append(
                LogState(author: author, frontier: row["frontier"].sequence, root: root ?? .zero))
            return true
        }
        logsByScopeID = [:]
        // A summary is a special log that lists a server's finished logs. The trie must omit each
        // finished log that has no live records, because peers may have deleted that log.
        for (scope, logs) in states {
            let hasSummaries: Bool = logs.contains(where: \.author.generation.isSummary)
            let summaries = hasSummaries ? try SQLiteLogs.summaries(in: scope, db) : []
            logsByScopeID[scope] = ComparedLogs(logs, summaries: summaries)
        }
        try addNewScopes(db)
        areBuilt = true
        // Recompute missing or corrupt roots from the level below them.
        for key in invalidRoots { try apply(try DigestRefresh(rootOf: key, db), db) }
    }

    /// Rows of `scope` are only appended.
    private mutating func addNewScopes(_ db: Database) throws {
        let rows = try db.rows(
            "SELECT id, name FROM scope WHERE id > ? ORDER BY id", .int(lastScopeID)
        ) { (id: $0["id"].int, scope: Scope($0["name"].text)) }
        for scope in rows.compactMap(\.scope) { directory.add(scope) }
        lastScopeID = rows.last?.id ?? lastScopeID
    }

    private mutating func apply(_ refresh: DigestRefresh, _ db: Database) throws {
        try addNewScopes(db)
        let caches = SQLiteCaches()
        for (key, log) in refresh.logs {
            guard let author = try caches.author(db, key.author) else { continue }
            if author.generation.isSummary, let summary = try SQLiteLogs.lastHeader(of: key, db) {
                logsByScopeID[key.scope, default: ComparedLogs()].set(summary: summary)
            } else if let log, !author.generation.isSummary {
                logsByScopeID[key.scope, default: ComparedLogs()].set(
                    LogState(author: author, frontier: log.frontier, root: log.root))
            } else {
                logsByScopeID[key.scope]?.remove(author)
            }
        }
    }
}

extension SQLiteSnapshot {
    private static let usedScopes = """
        SELECT name FROM scope WHERE (EXISTS (SELECT 1 FROM log WHERE log.scope = scope.id)
        OR EXISTS (SELECT 1 FROM record WHERE record.scope = scope.id AND gone IS NULL))
        """
    private static let usedScope = usedScopes + " AND name = ?"

    func scopes() throws -> [Scope] {
        try db.rows(Self.usedScopes) { Scope($0.only.text) }.compactMap { $0 }.sorted()
    }

    func scopes(ofSites sites: Set<String>) throws -> [Scope] {
        guard digests.areBuilt else { return ScopeDirectory(try scopes()).scopes(ofSites: sites) }
        return try digests.directory.scopes(ofSites: sites).filter { scope in
            try db.first(Self.usedScope, .text(scope.description)) { _ in true } != nil
        }
    }

    func trie(of scope: Scope) throws -> AuthorTrie {
        guard let id = try caches.scopeID(db, scope) else { return AuthorTrie() }
        return digests.logsByScopeID[id]?.trie ?? AuthorTrie()
    }

    func children(
        of author: Author, in scope: Scope, level: Int, index: UInt64
    ) throws -> [Digest] {
        guard let log = try caches.key(db, LogName(scope: scope, author: author)) else {
            return [Digest](repeating: .zero, count: Int(DigestTree.fanOut))
        }
        return try digests.unsaved.children(db, log, level: level, index: index)
    }

    func liveBits(of author: Author, in scope: Scope, leaf: UInt64) throws -> LeafBits {
        guard let log = try caches.key(db, LogName(scope: scope, author: author)) else {
            return LeafBits()
        }
        var bits: UInt64 = 0
        for (offset, _) in try DigestRefresh.live(db, log, leaf: leaf) {
            bits |= 1 << UInt64(offset)
        }
        return LeafBits(bits)
    }
}
