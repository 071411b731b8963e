// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import Dispatch
internal import Glibc
internal import MeshCore
internal import MeshQuery
internal import MeshRules
internal import MeshSQL
internal import MeshStore
internal import Synchronization

/// The index is still being built.
package struct IndexIncomplete: Error, Sendable {
    package let namespace: String
    /// The number of records indexed so far.
    package let count: Int
}

/// Keeps the query index up to date by applying the store's change feed to it.
///
/// A new namespace is backfilled in batches. Writes to the store never wait for the index, and a
/// failure here harms no record: a lost or corrupt file is rebuilt.
package final class IndexFollower: Sendable {
    private static let recordsPerCommit = 500
    /// The saved position may lag for this many calls of `maintain`.
    private static let unsavedTicksMax = 600

    struct NamespaceIndex {
        let tables: IndexTables
        var isComplete: Bool
        var count = 0
        let composites = CompositeIndexes()
    }

    private struct State {
        var database: DatabasePool?
        var indexes: [String: NamespaceIndex] = [:]
        var position = FeedPosition.beginning
        /// The ID of the feed that `position` refers to. When the ID changes, the store may contain
        /// records that the feed never reported, so the index is rebuilt.
        var epoch: [UInt8] = []
        /// The position saved in the file. It lags behind `position` after changes are skipped.
        var savedPosition = FeedPosition.beginning
        var ticksSinceSave = 0
        /// Whether a namespace is being added to `indexes`, so that no change may be skipped.
        var isAddingNamespace = false
        /// Signalled and replaced when an index becomes complete or is dropped.
        var progress = DispatchSemaphore(value: 0)
    }

    let store: any IndexSource
    /// The database file. With encryption at rest it is nil, and the index is kept in memory.
    let path: String?
    /// Whether the feed has forgotten removals after a position. The index would then keep removed
    /// records, and must be rebuilt. On a standby, reading the feed throws instead.
    private let hasMissedPurge: @Sendable (FeedPosition) -> Bool
    private let observer: (any IndexObserver)?
    /// Serialises all changes to the index.
    private let queue = DispatchQueue(label: "mesh.index")
    private let state = Mutex(State())
    private let vacuum = Mutex(IndexVacuum())

    /// Nothing is opened before the first query.
    init(
        of store: any IndexSource, path: String?, observer: (any IndexObserver)? = nil,
        hasMissedPurge: @escaping @Sendable (FeedPosition) -> Bool = { _ in false }
    ) {
        self.hasMissedPurge = hasMissedPurge
        self.observer = observer
        self.store = store
        self.path = path
    }

    // MARK: Following

    /// Starts to build a namespace's tables, unless they match its definition and its policy.
    /// Returns a predicate that tells whether given tables match.
    @discardableResult
    func require(_ namespace: String) throws -> (NamespaceIndex?) -> Bool {
        let definition: IndexDefinition =
            try StoredDefinition.read(namespace, in: store) ?? IndexDefinition(fields: [])
        // Without a policy the audience is "", which matches no scope, so nothing is indexed.
        let audience: String = try store.currentScope(of: namespace).map(IndexTables.audience) ?? ""
        func isCurrent(_ index: NamespaceIndex?) -> Bool {
            index?.tables.definition == definition && index?.tables.audience == audience
        }
        // Avoid the queue if the tables are current, as it may be busy with other namespaces.
        if !isCurrent(state.withLock { $0.indexes[namespace] }) {
            try queue.sync { try self.startBuild(namespace, definition, audience: audience) }
        }
        return isCurrent
    }

    /// Returns the complete tables of a namespace, waiting up to `timeout` while they are built.
    func index(
        _ namespace: String, _ timeout: Duration = .seconds(1)
    ) throws -> (NamespaceIndex, DatabasePool) {
        let deadline: DispatchTime = .now() + timeout / Duration.seconds(1)
        let isCurrent: (NamespaceIndex?) -> Bool = try require(namespace)
        while true {
            let (index, database, progress) = state.withLock {
                ($0.indexes[namespace], $0.database, $0.progress)
            }
            guard let index, let database, isCurrent(index) else {
                throw IndexIncomplete(namespace: namespace, count: 0)
            }
            if index.isComplete { return (index, database) }
            guard progress.wait(timeout: deadline) == .success else {
                throw IndexIncomplete(namespace: namespace, count: index.count)
            }
            // Each waiter wakes the next.
            progress.signal()
        }
    }

    /// Applies the changes since the last call.
    func catchUp() throws {
        let (position, epoch, hasIndexes) = state.withLock {
            ($0.position, $0.epoch, !$0.indexes.isEmpty)
        }
        if hasIndexes, epoch != store.epoch { discard() }
        guard hasIndexes, position < store.lastPosition, !trySkipToEnd() else { return }
        try queue.sync { try self.follow() }
    }

    /// If no indexed namespace has changed, moves to the feed's end without I/O and returns true.
    @discardableResult
    private func trySkipToEnd() -> Bool {
        let (end, epoch) = (store.lastPosition, store.epoch)
        return state.withLock { state in
            let position: FeedPosition = state.position
            guard !state.isAddingNamespace, state.epoch == epoch, !state.indexes.isEmpty,
                state.indexes.keys.allSatisfy({ store.lastChange(in: $0) <= position })
            else { return false }
            state.position = max(position, end)
            return true
        }
    }

    /// Opens the database, and creates or replaces a namespace's tables unless they are current.
    private func startBuild(_ namespace: String, _ definition: IndexDefinition, audience: String)
        throws
    {
        let database = try open()
        let known = state.withLock { $0.indexes[namespace] }
        if let known, known.tables.definition == definition, known.tables.audience == audience {
            return
        }
        state.withLock { $0.isAddingNamespace = true }
        defer { state.withLock { $0.isAddingNamespace = false } }
        // The feed covers the scopes that appear after this position.
        let (position, epoch) = (store.lastPosition, store.epoch)
        let scopes = try store.scopes().filter {
            $0.namespace == namespace && IndexTables.audience(of: $0) == audience
        }
        let tables = try database.write { db in
            if let known { try known.tables.drop(db) }
            try db.run(
                "INSERT OR REPLACE INTO namespace VALUES(NULL, ?, ?, ?, 0)", .text(namespace),
                .bytes(definition.encoded), .text(audience))
            let tables = IndexTables(number: db.lastInsertedRowID, definition, audience: audience)
            try tables.create(db)
            return tables
        }
        if state.withLock({ $0.indexes.isEmpty }) {
            try database.write {
                try IndexCheckpoint.save(position, of: epoch, from: store, in: $0)
            }
            state.withLock {
                ($0.position, $0.savedPosition, $0.epoch) = (position, position, epoch)
            }
        }
        state.withLock { $0.indexes[namespace] = NamespaceIndex(tables: tables, isComplete: false) }
        queue.async { self.backfill(namespace, tables, scopes: scopes[...], after: nil) }
    }

    /// Indexes one batch of existing records and queues the next, so other work can run in between.
    private func backfill(
        _ namespace: String, _ tables: IndexTables, scopes: ArraySlice<Scope>, after: RecordKey?
    ) {
        let isWanted = state.withLock { $0.indexes[namespace]?.tables.number == tables.number }
        guard isWanted, let database = state.withLock({ $0.database }) else { return }
        do {
            guard let scope = scopes.first else {
                try database.write { db in
                    try db.run(
                        "UPDATE namespace SET whole = 1 WHERE number = ?", .int(tables.number))
                    // Without statistics, SQLite's planner chooses the wrong index.
                    try db.execute(sql: "PRAGMA analysis_limit = 1000; ANALYZE")
                }
                state.withLock { $0.indexes[namespace]?.isComplete = true }
                observer?.indexReplaced(namespace)
                return wakeWaiters()
            }
            let page = try store.list(scope, after: after, limit: Self.recordsPerCommit)
            try database.write { db in
                var writer = IndexWriter(tables, db)
                for record in page { try writer.put(record, of: record.key, in: scope) }
                try writer.finish()
                try IndexCheckpoint.saveReadPosition(from: store, in: db)
            }
            state.withLock { $0.indexes[namespace]?.count += page.count }
            let isLast = page.count < Self.recordsPerCommit
            queue.async {
                self.backfill(
                    namespace, tables, scopes: isLast ? scopes.dropFirst() : scopes,
                    after: isLast ? nil : page.last?.key)
            }
        } catch {
            // The next query restarts the build.
            state.withLock { $0.indexes[namespace] = nil }
            store.report(operation: "build a query index", error: error)
            do { try database.write(tables.delete) } catch {
                store.report(operation: "drop an unfinished query index", error: error)
            }
            wakeWaiters()
        }
    }

    private func wakeWaiters() {
        state.withLock { exchange(&$0.progress, with: DispatchSemaphore(value: 0)) }.signal()
    }

    private func follow() throws {
        let database = try open()
        let target = store.lastPosition
        while !trySkipToEnd() {
            let (position, epoch, indexes) = state.withLock { ($0.position, $0.epoch, $0.indexes) }
            guard position < target, !indexes.isEmpty else { return }
            let page = try store.changes(after: position, limit: Self.recordsPerCommit) {
                indexes[$0.namespace] != nil
            }
            if hasMissedPurge(position) { return deleteDatabase() }
            // The page may include changes after `target`, for which the store's caches may still
            // be stale. Stop at `target`, so that the next call applies those changes again and
            // notifies live queries again.
            let isFeedExhausted = page.position == position
            let reached = isFeedExhausted ? target : min(page.position, target)
            var captures: [ChangeCapture] = []
            try database.write { db in
                for (name, changes) in Dictionary(grouping: page.changes, by: \.scope.namespace) {
                    guard let tables = indexes[name]?.tables else { continue }
                    var writer = IndexWriter(tables, db)
                    var capture = ChangeCapture(of: name, tables, for: observer)
                    for change in changes {
                        try capture.record(change.key, in: change.scope, of: db) {
                            try writer.put(change.state, of: change.key, in: change.scope)
                        }
                    }
                    try writer.finish()
                    captures.append(capture)
                }
                try IndexCheckpoint.save(reached, of: epoch, from: store, in: db)
            }
            for capture in captures { capture.report() }
            state.withLock { state in
                state.position = max(state.position, reached)
                (state.savedPosition, state.ticksSinceSave) = (reached, 0)
            }
        }
    }

    /// Adds a multi-column SQLite index in the background. Queries keep working meanwhile.
    func build(_ key: IndexKey, in namespace: String, for composites: CompositeIndexes) {
        queue.async { [self] in
            let (index, database) = state.withLock { ($0.indexes[namespace], $0.database) }
            guard let index, let database, index.composites === composites else { return }
            do { try composites.build(key, in: database) } catch {
                store.report(operation: "build a composite query index", error: error)
            }
        }
    }

    package func drain() { queue.sync {} }

    // MARK: Rebuilding

    /// Runs `body` while nothing else changes the index; nil if there is no index database.
    @discardableResult
    func pausingUpdates<T>(_ body: (DatabasePool) throws -> T) throws -> T? {
        try queue.sync {
            let isOpen = state.withLock { $0.database != nil }
            guard isOpen || fileExists else { return nil }
            return try body(try open())
        }
    }

    func tables(serving namespace: String) -> IndexTables? {
        state.withLock { $0.indexes[namespace]?.tables }
    }

    /// Switches to complete and current tables. Call within `pausingUpdates`.
    func serve(_ namespace: String, from tables: IndexTables) {
        state.withLock { $0.indexes[namespace] = NamespaceIndex(tables: tables, isComplete: true) }
        observer?.indexReplaced(namespace)
        wakeWaiters()
    }

    // MARK: The database

    /// The layout of the tables and the version of ICU. A file with another value is rebuilt.
    private static var format: Int32 { 2 << 24 | Collation.libraryVersion }

    private var fileExists: Bool { path.map { access($0, F_OK) == 0 } ?? false }

    /// The file has another format, or the store cannot continue from its position.
    private struct Outdated: Error {}

    /// Shrinks the index's files by a bounded amount. Call about once a second.
    func maintain() {
        guard let database = state.withLock({ $0.database }) else { return }
        trySkipToEnd()
        if path == nil { return }
        let (saved, position, ticks) = state.withLock { state in
            state.ticksSinceSave += 1
            return (state.savedPosition, state.position, state.ticksSinceSave)
        }
        // Save now and then, or a restart would reread the skipped changes or have to rebuild.
        if saved < position, ticks >= Self.unsavedTicksMax || hasMissedPurge(saved) {
            // After a failure the older position stays valid, and the next call tries again.
            try? queue.sync { try savePosition() }
        }
        // An error, such as a busy reader or a full disk, only postpones the vacuum.
        try? database.withWriter { db in try vacuum.withLock { try $0.step(db) } }
    }

    private func savePosition() throws {
        let (database, position, epoch) = state.withLock { ($0.database, $0.position, $0.epoch) }
        try database?.write { try IndexCheckpoint.save(position, of: epoch, from: store, in: $0) }
        state.withLock { ($0.savedPosition, $0.ticksSinceSave) = (position, 0) }
    }

    /// The catalogue of indexed namespaces. `whole` is 1 once the backfill is complete.
    private static let schema = """
        CREATE TABLE IF NOT EXISTS namespace(number INTEGER PRIMARY KEY AUTOINCREMENT,
            name TEXT NOT NULL UNIQUE, definition BLOB NOT NULL, audience TEXT NOT NULL,
            whole INTEGER NOT NULL);
        """

    /// Opens the database, and replaces it with an empty one if it is corrupt or outdated.
    private func open() throws -> DatabasePool {
        if let known = state.withLock({ $0.database }) { return known }
        do { return try load() } catch {
            guard let path, !isOutage(error) else { throw error }
            for suffix in ["", "-wal", "-shm"] { unlink(path + suffix) }
            return try load()
        }
    }

    private func load() throws -> DatabasePool {
        let options = Database.Options { db in
            Collation.install(in: db.handle)
            try IndexVacuum.enable(db)
            // The feed repeats the commits that a power failure loses.
            try db.execute(sql: "PRAGMA synchronous = NORMAL; PRAGMA secure_delete = ON")
            try db.execute(sql: "PRAGMA cache_size = -8192; PRAGMA temp_store = MEMORY")
            try SQLFunctions.install(in: db)
        }
        let database = try DatabasePool(
            path: path ?? Database.inMemory, readerCount: path == nil ? 0 : 2, options: options)
        let epoch = store.epoch
        let (position, indexes) = try database.write {
            db -> (FeedPosition, [String: NamespaceIndex]) in
            if try db.integer("PRAGMA user_version") != Self.format {
                guard try !db.tableExists("namespace") else { throw Outdated() }
                try db.execute(sql: Self.schema + "PRAGMA user_version = \(Self.format)")
                // A new file contains no erased records, so mark all erasures as applied.
                try IndexScrub.save(try store.erasureMarks(), in: db)
            }
            guard let position = try IndexCheckpoint.resume(in: db, from: store) else {
                throw Outdated()
            }
            // Drop the tables that were still being filled when the process ended.
            try Self.drop("WHERE whole = 0", db)
            var indexes: [String: NamespaceIndex] = [:]
            for (name, tables) in try Self.catalogue("WHERE whole = 1", db) {
                indexes[name] = NamespaceIndex(tables: tables, isComplete: true)
            }
            return (position, indexes)
        }
        state.withLock { state in
            (state.database, state.position, state.indexes) = (database, position, indexes)
            (state.epoch, state.savedPosition) = (epoch, position)
        }
        return database
    }

    private static func catalogue(_ whereClause: String, _ db: Database) throws -> [(
        String, IndexTables
    )] {
        try db.rows("SELECT name, number, definition, audience FROM namespace \(whereClause)") {
            row in
            let definition = try IndexDefinition(decoding: row.bytes(2))
            return (row.text(0), IndexTables(number: row.int(1), definition, audience: row.text(3)))
        }
    }

    static func drop(_ whereClause: String, _ db: Database) throws {
        for (_, tables) in try catalogue(whereClause, db) { try tables.drop(db) }
        try db.execute(sql: "DELETE FROM namespace \(whereClause)")
    }

    /// Deletes the index, because it is corrupt or the feed cannot bring it up to date. The next
    /// query rebuilds it.
    func discard() { queue.sync { deleteDatabase() } }

    private func deleteDatabase() {
        closeDatabase()
        defer { wakeWaiters() }
        guard let path else { return }
        for suffix in ["", "-wal", "-shm"] { unlink(path + suffix) }
    }

    /// Stops any build, and leaves the files for another follower.
    func close() { queue.sync { closeDatabase() } }

    /// Aborts the running statement, such as the drop of a large table.
    func interrupt() { state.withLock { $0.database?.interrupt() } }

    private func closeDatabase() {
        let (database, indexes) = state.withLock {
            (exchange(&$0.database, with: nil), exchange(&$0.indexes, with: [:]))
        }
        for name in indexes.keys { observer?.indexReplaced(name) }
        database?.close()
    }
}

/// Whether an error is a temporary store outage or an interruption, and not a fault of the index.
func isOutage(_ error: any Error) -> Bool {
    if case StoreError.unavailable = error { return true }
    guard let code: Int32 = (error as? SQLError)?.primaryCode else { return false }
    return code == SQLITE_INTERRUPT || code == SQLITE_ABORT
}
