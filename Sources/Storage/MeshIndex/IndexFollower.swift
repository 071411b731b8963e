// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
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
/// Each namespace has its own position in the feed, and is built and updated in slices. Writes
/// never wait for the index, and a failure here harms no record: a lost or corrupt file is rebuilt.
package final class IndexFollower: Sendable {
    /// The saved position may lag for this many calls of `maintain`.
    private static let unsavedTicksMax = 600

    struct NamespaceIndex {
        let tables: IndexTables
        var isComplete: Bool
        var position: FeedPosition
        var count: Int = 0
        /// Whether an update has failed for lack of space, and the index has not caught up since.
        var isStale: Bool = false
        let composites: CompositeIndexes = CompositeIndexes()
        /// This opens when the tables become complete or are dropped.
        let buildEnded: Latch = Latch()
        /// Only its holder queues slices, so that many waiting queries delay no other namespace.
        let turn: AsyncSemaphore = AsyncSemaphore(permits: 1)
    }

    private struct State {
        var database: DatabasePool?
        var indexes: [String: NamespaceIndex] = [:]
        /// The epoch of the feed that the positions refer to.
        var epoch: [UInt8] = []
        /// The position saved in the file, which every index has reached.
        var savedPosition: FeedPosition = .beginning
        var ticksSinceSave: Int = 0
        var hasLookedForFile: Bool = false
        var isClosed: Bool = false
    }

    let store: any IndexSource
    /// The database file. With encryption at rest it is nil, and the index is kept in memory.
    let path: String?
    private let observer: (any IndexObserver)?
    let queue: IndexQueue = IndexQueue()
    private let state = Mutex(State())
    private let vacuum = Mutex(IndexVacuum())

    /// Nothing is opened before the first query or call of `maintain`.
    init(of store: any IndexSource, path: String?, observer: (any IndexObserver)? = nil) {
        self.observer = observer
        self.store = store
        self.path = path
    }

    var namespaces: [String] { state.withLock { Array($0.indexes.keys) } }

    func index(of namespace: String) -> NamespaceIndex? { state.withLock { $0.indexes[namespace] } }

    func completeIndex(_ spec: IndexSpec) throws -> (index: NamespaceIndex, database: DatabasePool)
    {
        let (index, database) = state.withLock { ($0.indexes[spec.namespace], $0.database) }
        guard let index, let database, spec.matches(index.tables) else {
            throw IndexIncomplete(namespace: spec.namespace, count: 0)
        }
        if index.isComplete { return (index, database) }
        throw IndexIncomplete(namespace: spec.namespace, count: index.count)
    }

    // MARK: Following

    /// Whether a namespace's index has changes to apply. This does no I/O.
    func lags(_ namespace: String) -> Bool {
        let (position, epoch) = state.withLock { ($0.indexes[namespace]?.position, $0.epoch) }
        guard let position else { return false }
        return epoch != store.epoch || store.hasChanged(namespace, after: position)
    }

    /// Blocks until every index has passed the present end of the feed.
    package func catchUp() throws {
        let target: FeedPosition = store.lastPosition
        for namespace in namespaces where lags(namespace) {
            while try queue.sync({ try applySlice(of: namespace) }) ?? target < target {}
        }
    }

    /// Applies some of a namespace's changes. Only a job on the queue may call this.
    ///
    /// - Returns: The index's new position if changes remain, and otherwise nil.
    func applySlice(of namespace: String) throws -> FeedPosition? {
        try followEpoch()
        guard lags(namespace), let tables: IndexTables = tables(serving: namespace) else {
            return nil
        }
        var slice = FeedSlice(of: namespace, from: skipUnchanged())
        var capture = ChangeCapture(of: namespace, tables, for: observer)
        var hasWritten: Bool = false
        do {
            try commit { db in
                var writer = IndexWriter(tables, db)
                try queue.slice {
                    for change in try slice.step(in: store) {
                        hasWritten = true
                        try capture.record(change.key, in: change.scope, of: db) {
                            try writer.put(change.state, of: change.key, in: change.scope)
                        }
                    }
                    return !slice.isExhausted
                }
                try writer.finish()
                return slice.positions.values.min() ?? .beginning
            }
        } catch {
            if StoreError(error) == .diskFull { setStale(true, namespace) }
            guard error is IndexFile.Outdated || isCorruption(error) else { throw error }
            deleteDatabase()
            return nil
        }
        if hasWritten { capture.report() }
        state.withLock { state in
            for (name, position) in slice.positions { state.indexes[name]?.position = position }
        }
        if slice.isExhausted { setStale(false, namespace) }
        // An index that this slice has brought to the feed's end gets no slice of its own.
        for name in slice.positions.keys where !lags(name) { setStale(false, name) }
        return slice.isExhausted ? nil : slice.positions[namespace]
    }

    /// Live results are computed again, because their warning changes.
    private func setStale(_ isStale: Bool, _ namespace: String) {
        guard index(of: namespace)?.isStale != isStale else { return }
        state.withLock { $0.indexes[namespace]?.isStale = isStale }
        observer?.indexReplaced(namespace)
    }

    /// Call before reading the indexes, which can only be newer than the result says.
    func staleWarnings(for namespaces: [String]) -> [FieldWarning] {
        namespaces.filter { index(of: $0)?.isStale == true }.map { name in
            let text: String = "the disk is full, so the index of \(name) lacks recent writes"
            return FieldWarning(.indexStale, field: "", message: text)
        }
    }

    /// Moves each index past other namespaces' changes without I/O, and returns the positions.
    private func skipUnchanged() -> [String: FeedPosition] {
        state.withLock { state in
            for (name, position) in state.indexes.mapValues(\.position) {
                state.indexes[name]?.position = store.skipUnchanged(name, after: position)
            }
            return state.indexes.mapValues(\.position)
        }
    }

    /// Runs a transaction that also saves the position which `body` returns.
    private func commit(_ body: (Database) throws -> FeedPosition) throws {
        let saved: FeedPosition = try open().write { db in
            let position: FeedPosition = try body(db)
            try IndexCheckpoint.save(position, of: state.withLock { $0.epoch }, from: store, in: db)
            return position
        }
        state.withLock { state in
            state.savedPosition = saved
            state.ticksSinceSave = 0
        }
    }

    /// Moves on to the store's epoch. If that does not continue ours, the store may contain records
    /// that the feed never reported, so the index is deleted.
    private func followEpoch() throws {
        let epoch: [UInt8] = store.epoch
        guard let known = state.withLock({ $0.indexes.isEmpty ? nil : $0.epoch }) else { return }
        guard try store.continues(known) else { return deleteDatabase() }
        state.withLock { $0.epoch = epoch }
    }

    // MARK: Building

    /// Starts to build a namespace's tables, unless they match.
    func require(_ spec: IndexSpec) async throws {
        if spec.matches(tables(serving: spec.namespace)) { return }
        try await queue.run { try self.startBuild(spec) }
    }

    private func startBuild(_ spec: IndexSpec) throws {
        try followEpoch()
        let database: DatabasePool = try open()
        let namespace: String = spec.namespace
        if spec.matches(tables(serving: namespace)) { return }
        // The feed covers the scopes that appear after this position.
        let position: FeedPosition = store.lastPosition
        if namespaces.isEmpty {
            let epoch: [UInt8] = store.epoch
            state.withLock { $0.epoch = epoch }
            try commit { _ in position }
        }
        let scopes: [Scope] = try store.scopes().filter {
            $0.namespace == namespace && IndexTables.audience(of: $0) == spec.audience
        }
        let tables: IndexTables = try database.write { db in
            // A build that failed on a full disk may have left tables too.
            try IndexFile.drop("WHERE name = ?", [.text(namespace)], in: db)
            return try IndexFile.add(namespace, spec.definition, audience: spec.audience, in: db)
        }
        replace(
            namespace, with: NamespaceIndex(tables: tables, isComplete: false, position: position))
        queue.submit { self.backfill(namespace, tables, scopes: scopes[...], after: nil) }
    }

    /// Indexes one slice of existing records and queues the next, so other work can run in between.
    private func backfill(
        _ namespace: String, _ tables: IndexTables, scopes: ArraySlice<Scope>, after: RecordKey?
    ) {
        guard let index = index(of: namespace), index.tables.number == tables.number,
            let database = state.withLock({ $0.database })
        else { return }
        do {
            guard let scope = scopes.first else {
                try database.write { db in
                    try db.run(
                        "UPDATE namespace SET whole = 1 WHERE number = ?", .int(tables.number))
                    // Without statistics, SQLite's planner chooses the wrong index.
                    try db.execute(sql: "PRAGMA analysis_limit = 1000; ANALYZE")
                }
                return serve(namespace, from: tables)
            }
            var last: RecordKey? = after
            try database.write { db in
                var writer = IndexWriter(tables, db)
                try queue.slice {
                    let page = try store.list(scope, after: last, limit: IndexQueue.recordsPerStep)
                    for record in page { try writer.put(record, of: record.key, in: scope) }
                    state.withLock { $0.indexes[namespace]?.count += page.count }
                    last = page.count < IndexQueue.recordsPerStep ? nil : page.last?.key
                    return last != nil
                }
                try writer.finish()
                try IndexCheckpoint.saveReadPosition(from: store, in: db)
            }
            queue.submit { [last] in
                self.backfill(
                    namespace, tables, scopes: last == nil ? scopes.dropFirst() : scopes,
                    after: last)
            }
        } catch {
            // The next query restarts the build.
            replace(namespace, with: nil)
            store.report(operation: "build a query index", error: error)
            do { try database.write(tables.delete) } catch {
                store.report(operation: "drop an unfinished query index", error: error)
            }
        }
    }

    /// Drops tables that no query can use, because their definition or policy has changed.
    func dropIfObsolete(_ namespace: String) throws {
        guard let tables: IndexTables = tables(serving: namespace),
            try !IndexSpec(of: namespace, in: store).matches(tables)
        else { return }
        try open().write(tables.delete)
        replace(namespace, with: nil)
        observer?.indexReplaced(namespace)
    }

    private func replace(_ namespace: String, with index: NamespaceIndex?) {
        state.withLock { exchange(&$0.indexes[namespace], with: index) }?.buildEnded.open()
    }

    /// Adds a multi-column SQLite index in the background. Queries keep working meanwhile.
    func build(_ key: IndexKey, in namespace: String, for composites: CompositeIndexes) {
        queue.submit { [self] in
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

    /// Switches to complete tables. Only a job on the queue, as in `pausingUpdates`, may call this.
    func serve(_ namespace: String, from tables: IndexTables) {
        guard let old: NamespaceIndex = index(of: namespace) else { return }
        let new = NamespaceIndex(tables: tables, isComplete: true, position: old.position)
        state.withLock { $0.indexes[namespace] = new }
        observer?.indexReplaced(namespace)
        old.buildEnded.open()
    }

    // MARK: The database

    private var fileExists: Bool { path.map { access($0, F_OK) == 0 } ?? false }

    /// Saves the position and shrinks the files by a bounded amount. Call about once a second.
    func maintain() {
        // In memory there is nothing to save, and a long query may occupy the queue.
        guard path != nil else {
            _ = skipUnchanged()
            return
        }
        queue.sync {
            // An existing file is followed from the start, so that no query finds a backlog.
            if !state.withLock({ exchange(&$0.hasLookedForFile, with: true) }), fileExists {
                // After a failure, the first query tries again and reports the error.
                _ = try? open()
            }
            // After a failure, the next call or query tries again.
            try? followEpoch()
            guard let database = state.withLock({ $0.database }) else { return }
            let (saved, ticks) = state.withLock { state in
                state.ticksSinceSave += 1
                return (state.savedPosition, state.ticksSinceSave)
            }
            // Save now and then, or a restart would reread the skipped changes or have to rebuild.
            if let position: FeedPosition = skipUnchanged().values.min(), saved < position,
                ticks >= Self.unsavedTicksMax || !store.horizons(past: saved).isEmpty
            {
                // After a failure the older position stays valid, and the next call tries again.
                try? commit { _ in position }
            }
            // An error, such as a busy reader or a full disk, only postpones the vacuum.
            try? database.withWriter { db in try vacuum.withLock { try $0.step(db) } }
        }
    }

    private func open() throws -> DatabasePool {
        if let known = state.withLock({ $0.database }) { return known }
        if state.withLock({ $0.isClosed }) { throw StoreError.closed }
        let epoch: [UInt8] = store.epoch
        let file: IndexFile = try IndexFile.open(at: path, of: store)
        state.withLock { state in
            state.database = file.database
            state.epoch = epoch
            state.savedPosition = file.position
            for (name, tables) in file.indexes {
                state.indexes[name] = NamespaceIndex(
                    tables: tables, isComplete: true, position: file.position)
            }
        }
        // Otherwise the first query after an upgrade would wait for the whole build.
        for namespace in file.discarded {
            queue.submit { [self] in
                do { try startBuild(try IndexSpec(of: namespace, in: store)) } catch {
                    store.report(operation: "build a query index", error: error)
                }
            }
        }
        return file.database
    }

    /// Deletes the index, because it is corrupt or the feed cannot bring it up to date. The next
    /// query rebuilds it.
    func discard() { queue.sync { deleteDatabase() } }

    private func deleteDatabase() {
        if state.withLock({ $0.isClosed }) { return }
        closeDatabase()
        if let path { IndexFile.delete(at: path) }
    }

    /// Stops any build, and leaves the files for another follower. Later queries throw.
    package func close() {
        queue.sync {
            state.withLock { $0.isClosed = true }
            closeDatabase()
        }
    }

    /// Aborts the running statement, such as the drop of a large table.
    func interrupt() { state.withLock { $0.database?.interrupt() } }

    private func closeDatabase() {
        let (database, indexes) = state.withLock {
            (exchange(&$0.database, with: nil), exchange(&$0.indexes, with: [:]))
        }
        for (name, index) in indexes {
            observer?.indexReplaced(name)
            index.buildEnded.open()
        }
        database?.close()
    }
}

/// Whether an error is a temporary store outage or an interruption, and not a fault of the index.
func isOutage(_ error: any Error) -> Bool {
    if case StoreError.unavailable = error { return true }
    guard let code: Int32 = (error as? SQLError)?.primaryCode else { return false }
    return code == SQLITE_INTERRUPT || code == SQLITE_ABORT
}

/// Whether an error shows that the index database is corrupt.
func isCorruption(_ error: any Error) -> Bool {
    let code: Int32? = (error as? SQLError)?.primaryCode
    return error is CorruptIndexRow || code == SQLITE_CORRUPT || code == SQLITE_NOTADB
}
