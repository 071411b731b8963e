// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import MeshCore
package import MeshCrypto
package import MeshReplication
package import MeshRules
internal import MeshSQL
package import MeshStore
package import MeshTrust
internal import Synchronization

/// The `RecordStore` on SQLite, for one process with one writer and concurrent snapshot readers.
///
/// A transaction alternates between `SQLiteLoader`, which loads what it reads, and `SQLiteChanges`,
/// which applies its changes. It is durable before `perform` reports success, and a rollback drops
/// the writer's caches. `ChecksumVFS` verifies each page and `RowVerifier` each row. A corrupt row
/// is reported for repair; a corrupt page makes `CorruptionGuard` request a rebuild.
package final class SQLiteRecords: RecordStore, PageMaintenance {
    /// The data directory's lock keeps other processes out, so every commit passes here.
    package let notifier: CommitNotifier = CommitNotifier()
    package let readers = Readers(count: 8)
    private let pool: DatabasePool
    private let ballast: Ballast
    private let watch: PageWatch
    private let trust: TrustDirectory
    private let seal: RowSeal
    /// Where transactions run; nil for the caller's thread.
    private let queue: DispatchQueue?
    private let writer: Mutex<Writer>
    private let digests = Mutex(SQLiteDigests())
    private let corruptionGuard = AtomicLazyReference<CorruptionGuard>()

    private struct Writer {
        var changes: SQLiteChanges?
        /// A lease that could not be saved at startup. The next transaction saves it.
        var unsaved: WriterLease?
        var reserve: SpaceReserve?
        /// The number of the current lease. No other process can take it.
        var lease: UInt64?
    }

    /// Opens or creates the database.
    ///
    /// - Parameter hasThread: Whether transactions run on their own thread. The simulator runs them
    ///   on the caller's, so that the batching of jobs is deterministic.
    package init(
        path: String, trust: TrustDirectory, seal: StorageSeal? = nil, hasThread: Bool = true,
        history: SchemaHistory = .released, isReadOnly: Bool = false
    ) throws(StoreError) {
        self.seal = RowSeal(seal)
        queue = hasThread ? DispatchQueue(label: "mesh.store.writer") : nil
        do {
            try SchemaProbe.check(path, history: history)
            ballast = Ballast(path: path + "-ballast")
            watch = try PageLayer.watch(path)
            let hasLog: Bool = isReadOnly && LocalDisk().size(of: path + "-wal") ?? 0 > 0
            watch.medium = isReadOnly ? .readOnly(hasLog: hasLog) : .writable
            pool = try ballast.opening {
                // Four each serve tasks, long API reads, and work queues with event loops.
                try DatabasePool(
                    path: path, readerCount: 12, options: Schema.options(isReadOnly: isReadOnly))
            }
            try Schema.prepare(pool, history, path: path)
            try self.seal.match(pool, path)
            ballast.keep()
            self.trust = trust
            writer = Mutex(Writer())
        } catch { throw StoreError(translating: error) }
    }

    /// Makes the next transaction measure the free space.
    func forgetFreeSpace() { writer.withLock { $0.reserve?.invalidate() } }

    func attach(_ observer: CorruptionGuard, reserve: SpaceReserve) throws {
        writer.withLock { $0.reserve = reserve }
        try corruptionGuard.storeIfNil(observer).attach()
        if queue != nil { try guarded { try pool.openReaders() } }
    }

    // MARK: The lease

    package func lease(
        _ start: @escaping @Sendable (StoredStart?) -> StartDecision
    ) throws -> WriterLease {
        try guarded { try takeOver(start) }
    }

    private func takeOver(
        _ start: @escaping @Sendable (StoredStart?) -> StartDecision
    ) throws -> WriterLease {
        try writer.withLock { writer in
            try pool.look(StructureCheck.atStart)
            let lease: WriterLease
            do {
                lease = try pool.change { db in
                    if try !Tally.isKept(db) { try Tally.recount(db) }
                    let lease = try SQLiteStart.judge(db, start)
                    try SQLiteStart.save(lease, db)
                    _ = try SQLiteStart.hashCounterKeys(db)
                    return lease
                }
            } catch {
                // On a full or read-only disk, the server still starts and serves its records.
                let failure = StoreError(translating: error)
                let isExpected: Bool = pool.isReadOnly && failure.isWriteRefusal
                guard failure == .diskFull || isExpected else { throw failure }
                lease = try pool.look { try SQLiteStart.judge($0, start) }
                writer.unsaved = lease
            }
            writer.changes = try pool.look { db in
                SQLiteChanges(
                    try StoredCounters.read(db),
                    dirty: try db.first("SELECT count(*) FROM dirty") { Int($0.int(0)) } ?? 0,
                    trust: trust, seal: seal, keepsTombstoneRuns: true)
            }
            writer.lease = lease.number
            try pool.look { try writer.changes?.answers.load($0) }
            return lease
        }
    }

    // MARK: Writing

    package func perform(
        _ transaction: RecordTransaction, under lease: WriterLease,
        done: @escaping @Sendable (Result<Committed, StoreError>) -> Void
    ) {
        let work = { @Sendable in
            let result: Result<Committed, StoreError>
            do {
                result = .success(try self.guarded { try self.perform(transaction, lease) })
            } catch {
                result = .failure(StoreError(translating: error).toleratingFileShortage)
            }
            if case .success(let committed) = result {
                self.notifier.publish(committed, under: lease)
            }
            done(result)
        }
        if let queue { queue.async(execute: work) } else { work() }
    }

    private func perform(
        _ transaction: RecordTransaction, _ lease: WriterLease
    ) throws -> Committed {
        let reserve = writer.withLock {
            $0.reserve?.isScarceForTransaction() == true ? $0.reserve : nil
        }
        if reserve?.isLogTooLong == true { checkpointIfPossible() }
        return try writer.withLock { writer in
            guard let changes = writer.changes else { throw StoreError.closed }
            if watch.isFenced, let found = corruptionGuard.load()?.corruption { throw found.error }
            guard writer.lease == lease.number else { throw StoreError.leaseLost }
            defer { writer.reserve?.noteWritten(exchange(&changes.insertedBytes, with: 0)) }
            let before = changes.counters
            do {
                let committed = try pool.change { db in
                    if let unsaved = writer.unsaved {
                        try SQLiteStart.save(unsaved, db)
                        if try SQLiteStart.hashCounterKeys(db) { changes.answers = .init() }
                    }
                    let committed = try run(transaction, changes, db: db)
                    if changes.hasApplicationRecords { try reserve?.check(db) }
                    return committed
                }
                changes.answers.didCommit()
                try corruptionGuard.load()?.checkPaths()
                corruptionGuard.load()?.markLog()
                writer.unsaved = nil
                changes.trim()
                return committed
            } catch {
                changes.forget(before)
                throw error
            }
        }
    }

    private func run(
        _ transaction: RecordTransaction, _ changes: SQLiteChanges, db: Database
    ) throws -> Committed {
        var transaction = transaction
        var needs = transaction.begin()
        var damage: Set<Damage> = []
        let before = changes.counters.arrival
        changes.begin(wall: transaction.input.wall)
        try trust.prepareForWriting(db)
        while true {
            let snapshot = SQLiteSnapshot(db, caches: changes.caches, trust: trust, seal: seal)
            var facts = try SQLiteFacts(snapshot, answers: changes.answers, rows: changes.verified)
                .facts(needs)
            if let missed = snapshot.verifier.missed { try StructureCheck.checkAbsent(missed, db) }
            facts.undoUsage = changes.counters.undo
            damage.formUnion(facts.damage)
            switch transaction.resume(facts) {
            case .more(let list, let more):
                try changes.apply(list, db)
                needs = more
            case .done(let list, var conclusion):
                try changes.apply(list, db)
                try changes.updateTombstoneRuns(db)
                try changes.answers.trim(db)
                conclusion.counts.recordsRevoked = changes.takeCutCount()
                conclusion.counts.losersDropped = changes.takeLosersDropped()
                changes.note(stamp: conclusion.stamp)
                let hasChanged =
                    changes.counters.arrival != before || conclusion.epoch != nil
                if hasChanged || !list.isEmpty { try changes.save(db) }
                return Committed(
                    conclusion: conclusion, feed: FeedPosition(column: changes.counters.arrival),
                    hasChanged: hasChanged, damage: damage)
            }
        }
    }

    package func inspect(
        after place: ScrubCursor, limit: Int
    ) throws -> (damage: Set<Damage>, isMended: Bool) {
        func look() throws -> SQLiteInspection {
            try pool.look { db in
                let snapshot = SQLiteSnapshot(db, caches: SQLiteCaches(), trust: trust, seal: seal)
                return try SQLiteInspection(snapshot, after: place, limit: limit)
            }
        }
        return try guarded {
            var found = try look()
            let lost = found.lostCommits
            if !lost.isEmpty {
                try mend { db in for one in lost { try SQLiteMending.restore(one, db) } }
                found = try look()
            }
            if found.areDigestsWrong { try mend(SQLiteMending.forgetDigests) }
            if found.areRunsWrong { try mend { try TombstoneBackfill(resetting: $0).save($0) } }
            return (found.damage, !lost.isEmpty || found.areDigestsWrong || found.areRunsWrong)
        }
    }

    /// Evicts unused pages from SQLite's caches, without waiting.
    package func forgetPages() { pool.releaseMemory() }

    /// How many page reads have failed their checksum.
    package var rottenPageCount: Int { watch.failureCount }

    package var diskCalls: DiskCalls { watch.calls }

    /// Translates errors, and reports corruption to the guard so that the database is rebuilt.
    private func guarded<T>(_ body: () throws -> T) throws -> T {
        do { return try body() } catch let refusal as SyncRefusal { throw refusal } catch {
            let failure = StoreError(translating: error)
            corruptionGuard.load()?.note(failure)
            throw failure
        }
    }

    private func mend(_ body: (Database) throws -> Void) throws {
        try writer.withLock { writer in
            try pool.change(body)
            if let counters = writer.changes?.counters { writer.changes?.forget(counters) }
        }
    }

    package func keep(_ certificate: Certificate) throws {
        try guarded {
            try writer.withLock { _ in try pool.change { db in try trust.keep(certificate, db) } }
        }
    }

    /// Runs a transaction of housekeeping, unless the database is corrupt or the lease unsaved.
    ///
    /// - Parameter step: Returns whether it has changed anything.
    func housekeep(_ step: @Sendable (SQLiteChanges, Database) throws -> Bool) throws -> Bool {
        try writer.withLock { writer in
            guard let changes = writer.changes, writer.unsaved == nil,
                corruptionGuard.load()?.corruption == nil
            else { return false }
            defer { corruptionGuard.load()?.markLog() }
            do { return try guarded { try pool.change { try step(changes, $0) } } } catch {
                changes.forget(changes.counters)
                throw error
            }
        }
    }

    func checkpoint(_ kind: LogCheckpoint, timeoutMilliseconds: Int32 = 0) throws {
        try writer.withLock { _ in
            defer { corruptionGuard.load()?.markLog() }
            if kind == .truncate { try corruptionGuard.load()?.unmarkLog() }
            try guarded {
                try pool.withWriter {
                    try kind.run(on: $0, timeoutMilliseconds: timeoutMilliseconds)
                }
            }
        }
    }

    /// A busy reader or a full disk only postpones it, and corruption shows in the guard.
    func checkpointIfPossible(_ kind: LogCheckpoint = .truncate) {
        guard let reserve = writer.withLock({ $0.reserve }),
            !reserve.isScarce || (try? guarded { try pool.look(reserve.allowsCheckpoint) }) == true
        else { return }
        try? checkpoint(kind)
    }

    /// Lends the writing connection, outside any transaction, while all other writes wait.
    func withWriter<T: Sendable>(_ body: (Database, PageWatch) throws -> T) throws -> T {
        try writer.withLock { _ in
            try guarded { try pool.withWriter { try body($0, watch) } }
        }
    }

    /// Lends a reading connection without opening a snapshot.
    func withReader(_ body: (Database) throws -> Void) throws {
        try guarded { try pool.withReader(body) }
    }

    /// Runs `body` between transactions, while the main file holds every commit.
    ///
    /// - Returns: nil if a long read keeps the checkpoint from completing.
    func afterFullCheckpoint<T>(_ body: () throws -> T) throws -> T? {
        // Frames that stayed in the log after their copy could still cause a rebuild.
        checkpointIfPossible()
        return try writer.withLock { _ in
            do {
                try guarded {
                    try pool.withWriter {
                        try LogCheckpoint.copy.run(on: $0, timeoutMilliseconds: 20)
                    }
                }
            } catch let error as StoreError where error.isBusy { return nil }
            return try body()
        }
    }

    package func close() {
        // Wait for the queued transactions.
        queue?.sync {}
        // The guard records a failure, and `detach` acts on it.
        try? corruptionGuard.load()?.checkPaths()
        // Every commit is durable in the log, which the next start replays.
        try? checkpoint(.truncate)
        // A marker that stays without its log makes the next start rebuild, which loses nothing.
        try? corruptionGuard.load()?.unmarkLog()
        pool.close()
        corruptionGuard.load()?.detach()
        // Reserve the space that the write-ahead log has freed for the next start.
        ballast.keep()
    }

    // MARK: Reading

    package func read<T>(_ body: (any RecordSnapshot) throws -> T) throws -> T {
        try guarded {
            try pool.look { db in
                try body(
                    SQLiteSnapshot(db, caches: SQLiteCaches(reader: db), trust: trust, seal: seal))
            }
        }
    }

    package func consult<T>(_ body: (any RecordIndex) throws -> T) throws -> T {
        try guarded {
            let digests = try upToDate()
            return try pool.look { db in
                try body(
                    SQLiteSnapshot(
                        db, caches: SQLiteCaches(reader: db), trust: trust, seal: seal,
                        digests: digests))
            }
        }
    }

    /// Brings the digests up to date with the records; cheap where nothing changed.
    private func upToDate() throws -> SQLiteDigests {
        try writer.withLock { writer in
            let dirtyCount = writer.changes?.dirty.count ?? 1
            return try digests.withLock { digests in
                if try digests.update(in: pool, dirtyCount: dirtyCount) {
                    writer.changes?.forgetDirty()
                }
                return digests
            }
        }
    }

    /// Refreshes the digests early if so many leaves are dirty that anti-entropy would stall.
    package func catchUp() throws {
        let dirty = writer.withLock { $0.changes?.dirty.count ?? 0 }
        if dirty > StoreLimits.dirtyLeaves { try consult { _ in } }
    }
}
