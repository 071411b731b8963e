// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules
internal import MeshSQL
internal import MeshStore

/// Maps scopes and authors to their row IDs and back. An author is a node and a writer generation
/// (`life` in SQL). It also caches the heads of each node's logs.
///
/// The writer's instance is valid until a rollback. A reader's lasts for one snapshot, except for
/// `Names`, which its connection keeps in `Database.context` for the next snapshot.
final class SQLiteCaches {
    /// Mappings that never change once committed, because no scope is deleted and no ID is reused.
    /// The map from author to ID is excluded, because a deleted author may return with a new ID.
    private struct Names {
        var scopeIDs: [Scope: Int64] = [:]
        var scopes: [Int64: Scope] = [:]
        var authors: [Int64: Author] = [:]

        var isFull: Bool { max(scopes.count, authors.count) > StoreLimits.cacheEntries }
    }

    private var names = Names()
    private let readerConnection: Database?  // Nil for the writer.
    private var authorIDs: [Author: Int64] = [:]
    /// Consecutive rows mostly belong to one log.
    private var lastLog: (key: LogKey, name: LogName)?
    var logsByNode = NodeLogsCache()
    /// How many superseded records are retained under each quota; nil until first requested.
    var undoBucketUsage: [UndoBucket: UndoUsage]?

    init() { readerConnection = nil }

    init(reader db: Database) {
        readerConnection = db
        if let earlier = exchange(&db.context, with: nil) as? Names, !earlier.isFull {
            names = earlier
        }
    }

    deinit { readerConnection?.context = names }

    /// Forgets everything that a rollback may have undone.
    func invalidate() {
        names = Names()
        invalidateAuthors()
        logsByNode = NodeLogsCache()
        undoBucketUsage = nil
    }

    func invalidateAuthors() {
        authorIDs = [:]
        names.authors = [:]
        lastLog = nil
    }

    func trim() {
        if authorIDs.count > StoreLimits.cacheEntries { invalidateAuthors() }
        logsByNode.trim()
    }

    func scopeID(_ db: Database, _ scope: Scope) throws -> Int64? {
        if let id = names.scopeIDs[scope] { return id }
        let id = try db.first(
            "SELECT id FROM scope WHERE name = ?", .text(scope.description)
        ) { $0.only.int }
        if let id {
            names.scopeIDs[scope] = id
            names.scopes[id] = scope
        }
        return id
    }

    func scope(_ db: Database, _ id: Int64) throws -> Scope? {
        if let scope = names.scopes[id] { return scope }
        let scope = try db.first("SELECT name FROM scope WHERE id = ?", .int(id)) { $0.only.text }
            .flatMap { Scope($0) }
        if let scope { names.scopes[id] = scope }
        return scope
    }

    func authorID(_ db: Database, _ author: Author) throws -> Int64? {
        if let id = authorIDs[author] { return id }
        let id = try db.first(
            "SELECT id FROM author WHERE node = ? AND life = ?", .fixed(author.node),
            .bits(author.generation.value)
        ) { $0.only.int }
        if let id {
            authorIDs[author] = id
            names.authors[id] = author
        }
        return id
    }

    func author(_ db: Database, _ id: Int64) throws -> Author? {
        if let author = names.authors[id] { return author }
        let sql: String = "SELECT node, life AS generation FROM author WHERE id = ?"
        let author = try db.first(sql, .int(id)) { $0.author }.flatMap(\.self)
        if let author { names.authors[id] = author }
        return author
    }

    func key(_ db: Database, _ log: LogName) throws -> LogKey? {
        guard let scope = try scopeID(db, log.scope), let author = try authorID(db, log.author)
        else { return nil }
        return LogKey(scope: scope, author: author)
    }

    func logName(_ db: Database, _ key: LogKey) throws -> LogName? {
        if let lastLog, lastLog.key == key { return lastLog.name }
        guard let scope = try self.scope(db, key.scope),
            let author = try self.author(db, key.author)
        else { return nil }
        let name = LogName(scope: scope, author: author)
        lastLog = (key, name)
        return name
    }

    // MARK: For the writer

    func makeScope(_ db: Database, _ scope: Scope) throws -> Int64 {
        if let id = try scopeID(db, scope) { return id }
        let name = Array(scope.description.utf8)
        let id = try nextID(db, "scope")
        try db.run(
            "INSERT INTO scope VALUES(?, ?, ?)", .int(id), .text(name),
            .bits(Checksums.name(id, name)))
        names.scopeIDs[scope] = id
        names.scopes[id] = scope
        return id
    }

    func makeAuthor(_ db: Database, _ author: Author) throws -> Int64 {
        if let id = try authorID(db, author) { return id }
        let id = try nextID(db, "author")
        try db.run(
            "INSERT INTO author VALUES(?, ?, ?, ?)", .int(id), .fixed(author.node),
            .bits(author.generation.value), .bits(Self.checksum(id, author)))
        authorIDs[author] = id
        names.authors[id] = author
        return id
    }

    static func checksum(_ id: Int64, _ author: Author) -> UInt64 {
        var checksum = RowChecksum()
        checksum.add(UInt64(bitPattern: id))
        checksum.add(author.node)
        checksum.add(author.generation.value)
        return checksum.value
    }

    private func nextID(_ db: Database, _ table: String) throws -> Int64 {
        (try db.first("SELECT max(id) FROM \(table)") { $0.only.int } ?? 0) + 1
    }

    func makeKey(_ db: Database, _ log: LogName) throws -> LogKey {
        LogKey(scope: try makeScope(db, log.scope), author: try makeAuthor(db, log.author))
    }
}
