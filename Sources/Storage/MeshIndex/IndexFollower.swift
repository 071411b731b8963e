// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import FoundationEssentials
internal import GRDB
internal import Glibc
internal import MeshCore
internal import MeshQuery
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import Synchronization

/// The index is still being built.
package struct IndexIncomplete: Error, Sendable {
    package let namespace: String
    /// How many records are in it already.
    package let count: Int
}

/// Follows the change feed into the index database.
///
/// No write waits for it, and a failure here harms no record: a lost or corrupt file is rebuilt.
package final class IndexFollower: Sendable {
    /// Records that are read, and written, at a time.
    private static let pageCount = 500

    struct NamespaceIndex {
        let tables: IndexTables
        var isWhole: Bool
        var count = 0
    }

    private struct State {
        var database: (any DatabaseWriter)?
        var indexes: [String: NamespaceIndex] = [:]
        var position = FeedPosition.beginning
        /// Of which the position is; in another, records may show of which no feed has told.
        var epoch: [UInt8] = []
        /// Counts changes of what a namespace's index holds.
        var versions: [String: UInt64] = [:]
        /// The writing connection's count of changed rows at the last `maintain`.
        var maintainedChanges = 0
    }

    let store: any IndexSource
    /// Where it lies; nil keeps it in memory, where records are not to lie in the clear.
    let path: String?
    /// Whether the feed has forgotten removals after a position. A standby's feed throws instead.
    private let hasMissedPurge: @Sendable (FeedPosition) -> Bool
    /// Does all that changes the index, one thing after the other.
    private let work = DispatchQueue(label: "mesh.index")
    private let state = Mutex(State())
    /// Told when an index has become whole, or was given up.
    private let progress = NSCondition()

    /// Nothing is opened before the first query.
    init(
        of store: any IndexSource, path: String?,
        hasMissedPurge: @escaping @Sendable (FeedPosition) -> Bool = { _ in false }
    ) {
        self.hasMissedPurge = hasMissedPurge
        self.store = store
        self.path = path
    }

    /// Changes whenever answers about a namespace may.
    func version(of namespace: String) throws -> UInt64 {
        try catchUp()
        return state.withLock { $0.versions[namespace] ?? 0 }
    }

    // MARK: Following

    /// Starts to build a namespace's tables, unless they match its definition and its policy.
    ///
    /// - Returns: A test for matching tables.
    @discardableResult
    func require(_ namespace: String) throws -> (NamespaceIndex?) -> Bool {
        let definition: IndexDefinition =
            try StoredDefinition.read(namespace, in: store) ?? IndexDefinition(fields: [])
        let audience: String = try store.currentScope(of: namespace).map(IndexTables.audience) ?? ""
        func isCurrent(_ index: NamespaceIndex?) -> Bool {
            index?.tables.definition == definition && index?.tables.audience == audience
        }
        // Only a change has to queue behind the indexing of other namespaces.
        if !isCurrent(state.withLock { $0.indexes[namespace] }) {
            try work.sync { try self.begin(namespace, definition, audience: audience) }
        }
        return isCurrent
    }

    /// The complete tables of a namespace. It waits up to `patience` while they are built.
    func index(
        _ namespace: String, _ patience: Duration = .seconds(1)
    ) throws -> (NamespaceIndex, any DatabaseWriter) {
        let end = Date(timeIntervalSinceNow: patience / .seconds(1))
        let isCurrent: (NamespaceIndex?) -> Bool = try require(namespace)
        progress.lock()
        defer { progress.unlock() }
        while true {
            let (index, database) = state.withLock { ($0.indexes[namespace], $0.database) }
            guard let index, let database, isCurrent(index) else {
                throw IndexIncomplete(namespace: namespace, count: 0)
            }
            if index.isWhole { return (index, database) }
            guard progress.wait(until: end) else {
                throw IndexIncomplete(namespace: namespace, count: index.count)
            }
        }
    }

    /// Takes in what has changed since the last time.
    func catchUp() throws {
        let (position, epoch, isUsed) = state.withLock {
            ($0.position, $0.epoch, !$0.indexes.isEmpty)
        }
        if isUsed, epoch != store.epoch { discard() }
        guard isUsed, position < store.lastPosition else { return }
        try work.sync { try self.follow() }
    }

    /// Opens the database, and makes the tables of a namespace where they are not there.
    private func begin(_ namespace: String, _ definition: IndexDefinition, audience: String) throws
    {
        let database = try open()
        let known = state.withLock { $0.indexes[namespace] }
        if let known, known.tables.definition == definition, known.tables.audience == audience {
            return
        }
        // The feed covers the scopes that appear after this position.
        let (position, epoch) = (store.lastPosition, store.epoch)
        let scopes = try store.scopes().filter {
            $0.namespace == namespace && IndexTables.audience(of: $0) == audience
        }
        let tables = try database.write { db in
            if let known { try known.tables.drop(db) }
            try db.execute(
                sql: "INSERT OR REPLACE INTO namespace VALUES(NULL, ?, ?, ?, 0)",
                arguments: [namespace, Data(definition.encoded), audience])
            let tables = IndexTables(number: db.lastInsertedRowID, definition, audience: audience)
            try tables.create(db)
            return tables
        }
        if state.withLock({ $0.indexes.isEmpty }) {
            try database.write {
                try IndexCheckpoint.save(position, of: epoch, from: store, in: $0)
            }
            state.withLock { ($0.position, $0.epoch) = (position, epoch) }
        }
        state.withLock { $0.indexes[namespace] = NamespaceIndex(tables: tables, isWhole: false) }
        work.async { self.fill(namespace, tables, scopes: scopes[...], after: nil) }
    }

    /// Takes in a page of what is there, and goes on with the next: others get their turn between.
    private func fill(
        _ namespace: String, _ tables: IndexTables, scopes: ArraySlice<Scope>, after: RecordKey?
    ) {
        let isWanted = state.withLock { $0.indexes[namespace]?.tables.number == tables.number }
        guard isWanted, let database = state.withLock({ $0.database }) else { return }
        do {
            guard let scope = scopes.first else {
                try database.write { db in
                    try db.execute(
                        sql: "UPDATE namespace SET whole = 1 WHERE number = ?",
                        arguments: [tables.number])
                    // Without knowing how often values occur, SQLite takes the wrong index.
                    try db.execute(sql: "PRAGMA analysis_limit = 1000; ANALYZE")
                }
                state.withLock { state in
                    state.indexes[namespace]?.isWhole = true
                    state.versions[namespace, default: 0] += 1
                }
                return tellProgress()
            }
            let page = try store.list(scope, after: after, limit: Self.pageCount)
            try database.write { db in
                var writer = IndexWriter(tables, db)
                for one in page { try writer.put(one, of: one.key, in: scope) }
                try writer.finish()
                try IndexCheckpoint.noteRead(from: store, in: db)
            }
            state.withLock { $0.indexes[namespace]?.count += page.count }
            let isLast = page.count < Self.pageCount
            work.async {
                self.fill(
                    namespace, tables, scopes: isLast ? scopes.dropFirst() : scopes,
                    after: isLast ? nil : page.last?.key)
            }
        } catch {
            // The next question begins anew.
            state.withLock { $0.indexes[namespace] = nil }
            store.report(operation: "build a query index", error: error)
            do { try database.write(tables.delete) } catch {
                store.report(operation: "drop an unfinished query index", error: error)
            }
            tellProgress()
        }
    }

    private func tellProgress() {
        progress.lock()
        progress.broadcast()
        progress.unlock()
    }

    private func follow() throws {
        let database = try open()
        let target = store.lastPosition
        while true {
            let (position, epoch, indexes) = state.withLock { ($0.position, $0.epoch, $0.indexes) }
            guard position < target, !indexes.isEmpty else { return }
            let page = try store.changes(after: position, limit: Self.pageCount) {
                indexes[$0.namespace] != nil
            }
            if hasMissedPurge(position) { return deleteDatabase() }
            let reached = page.position == position ? target : page.position
            let changed = page.changes.filter { indexes[$0.scope.namespace] != nil }
            try database.write { db in
                var writers = indexes.mapValues { IndexWriter($0.tables, db) }
                for change in changed {
                    try writers[change.scope.namespace]?
                        .put(change.state, of: change.key, in: change.scope)
                }
                for writer in writers.values { try writer.finish() }
                try IndexCheckpoint.save(reached, of: epoch, from: store, in: db)
            }
            state.withLock { state in
                state.position = reached
                for name in Set(changed.map(\.scope.namespace)) {
                    state.versions[name, default: 0] += 1
                }
            }
        }
    }

    // MARK: Rebuilding

    /// Runs `body` while nothing else changes the index; nil if there is no index database.
    @discardableResult
    func pausingUpdates<T>(_ body: (any DatabaseWriter) throws -> T) throws -> T? {
        try work.sync {
            let isOpen = state.withLock { $0.database != nil }
            guard isOpen || path.map(FileManager.default.fileExists) == true else { return nil }
            return try body(try open())
        }
    }

    func tables(serving namespace: String) -> IndexTables? {
        state.withLock { $0.indexes[namespace]?.tables }
    }

    /// Switches to complete and current tables. Call within `pausingUpdates`.
    func serve(_ namespace: String, from tables: IndexTables) {
        state.withLock { state in
            state.indexes[namespace] = NamespaceIndex(tables: tables, isWhole: true)
            state.versions[namespace, default: 0] += 1
        }
        tellProgress()
    }

    // MARK: The database

    /// The layout of the tables and the version of ICU. A file with another value is rebuilt.
    private static var format: Int32 { 2 << 24 | Collation.libraryVersion }

    /// The file has another format, or the store cannot continue from its position.
    private struct Outdated: Error {}

    /// Shrinks the index's files by a bounded amount. Call about once a second.
    func maintain() {
        guard path != nil, let database = state.withLock({ $0.database }) else { return }
        // A busy reader or a full disk only postpones it.
        try? database.writeWithoutTransaction { db in
            let changes = db.totalChangesCount
            let previous = state.withLock { exchange(&$0.maintainedChanges, with: changes) }
            try IndexVacuum.step(db, isIdle: changes == previous)
        }
    }

    private static let schema = """
        CREATE TABLE IF NOT EXISTS namespace(number INTEGER PRIMARY KEY AUTOINCREMENT,
            name TEXT NOT NULL UNIQUE, definition BLOB NOT NULL, audience TEXT NOT NULL,
            whole INTEGER NOT NULL);
        """

    /// Opens what is there, or begins anew where it is of no use.
    private func open() throws -> any DatabaseWriter {
        if let known = state.withLock({ $0.database }) { return known }
        do { return try load() } catch {
            guard let path, !isOutage(error) else { throw error }
            for end in ["", "-wal", "-shm"] { unlink(path + end) }
            return try load()
        }
    }

    private func load() throws -> any DatabaseWriter {
        var configuration = Configuration()
        configuration.maximumReaderCount = 2
        configuration.prepareDatabase { db in
            try IndexVacuum.enable(db)
            // What a crash takes is followed once more.
            try db.execute(sql: "PRAGMA cache_size = -8192; PRAGMA temp_store = MEMORY")
            try db.execute(sql: "PRAGMA secure_delete = ON")
            db.add(function: PatternFunction.function)
            db.add(function: TextFolding.caseFunction)
            Collation.install(in: db.sqliteConnection)
        }
        let database: any DatabaseWriter =
            try path.map { try DatabasePool(path: $0, configuration: configuration) }
            ?? DatabaseQueue(configuration: configuration)
        let epoch = store.epoch
        let (position, indexes) = try database.write {
            db -> (FeedPosition, [String: NamespaceIndex]) in
            if try Int32.fetchOne(db, sql: "PRAGMA user_version") != Self.format {
                guard try !db.tableExists("namespace") else { throw Outdated() }
                try db.execute(sql: Self.schema + "PRAGMA user_version = \(Self.format)")
                // A new file holds nothing of earlier erasures.
                try IndexScrub.save(try store.erasureMarks(), in: db)
            }
            guard let position: FeedPosition = try IndexCheckpoint.resume(in: db, from: store)
            else {
                throw Outdated()
            }
            // Tables that were being filled when the process ended.
            try Self.drop("WHERE whole = 0", db)
            var indexes: [String: NamespaceIndex] = [:]
            for row in try Row.fetchAll(db, sql: "SELECT * FROM namespace WHERE whole = 1") {
                indexes[row["name"]] = NamespaceIndex(
                    tables: try Self.tables(of: row), isWhole: true)
            }
            return (position, indexes)
        }
        state.withLock { state in
            (state.database, state.position, state.indexes) = (database, position, indexes)
            state.epoch = epoch
        }
        return database
    }

    private static func tables(of row: Row) throws -> IndexTables {
        let definition = try IndexDefinition(decoding: Array(row["definition"] as Data))
        return IndexTables(number: row["number"], definition, audience: row["audience"])
    }

    static func drop(_ which: String, _ db: Database) throws {
        for row in try Row.fetchAll(db, sql: "SELECT * FROM namespace \(which)") {
            try tables(of: row).drop(db)
        }
        try db.execute(sql: "DELETE FROM namespace \(which)")
    }

    /// Gives up all that is there: it has rotted, or the store shows what no feed tells. The next
    /// question begins anew.
    func discard() { work.sync { deleteDatabase() } }

    private func deleteDatabase() {
        closeDatabase()
        defer { tellProgress() }
        guard let path else { return }
        for end in ["", "-wal", "-shm"] { unlink(path + end) }
    }

    /// Stops any build, and leaves the files for another follower.
    func close() { work.sync { closeDatabase() } }

    /// Aborts the running statement, such as the drop of a large table.
    func interrupt() { state.withLock { $0.database?.interrupt() } }

    private func closeDatabase() {
        let database = state.withLock { state in
            defer { (state.database, state.indexes) = (nil, [:]) }
            for name in state.indexes.keys { state.versions[name, default: 0] += 1 }
            return state.database
        }
        // Every change is committed, and a connection that is still in use closes when released.
        try? database?.close()
    }
}

/// Whether the store could not be read for now or the work was interrupted,
/// which says nothing against the index.
func isOutage(_ error: any Error) -> Bool {
    if case StoreError.unavailable = error { return true }
    return (error as? DatabaseError)?.isInterruptionError ?? false
}
