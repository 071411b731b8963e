// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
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
    package let readers = ReaderPool(count: 8)
    private let pool: DatabasePool
    /// A placeholder file that is shrunk if the database cannot open on a full disk.
    private let ballast: Ballast
    private let monitor: PageMonitor
    private let trust: TrustDirectory
    private let cipher: RowCipher
    /// Where transactions run; nil for the caller's thread.
    private let queue: DispatchQueue?
    private let writer: Mutex<Writer>
    private let digests = Mutex(SQLiteDigests())
    private let corruptionGuard = AtomicLazyReference<CorruptionGuard>()

    private struct Writer {
        var changes: SQLiteChanges?
        /// A lease that could not be saved at startup. The next transaction saves it.
        var unsavedLease: WriterLease?
        /// Refuses application records when the disk is nearly full, so that deletion still works.
        var reserve: SpaceReserve?
        /// The number of the current lease. No other process can take it.
        var lease: UInt64?
        /// Without a copier, SQLite checkpoints by itself after a commit.
        var copier: WALCopier?
    }

    /// - Parameter hasThread: Whether transactions run on their own thread. The simulator runs them
    ///   on the caller's, so that the batching of jobs is deterministic.
    package init(
        path: String, trust: TrustDirectory, cipher: StorageCipher? = nil, hasThread: Bool = true,
        history: SchemaHistory = .released, isReadOnly: Bool = false
    ) throws(StoreError) {
        self.cipher = RowCipher(cipher)
        queue = hasThread ? DispatchQueue(label: "mesh.store.writer") : nil
        do {
            try SchemaProbe.check(path, history: history)
            ballast = Ballast(path: path + "-ballast")
            monitor = try ChecksumVFS.monitor(path)
            let hasWAL: Bool = isReadOnly && (LocalDisk().size(of: path + "-wal") ?? 0) > 0
            monitor.medium = isReadOnly ? .readOnly(hasLog: hasWAL) : .writable
            pool = try ballast.opening {
                // Swift tasks, long API reads and other threads get four readers each.
                try DatabasePool(
                    path: path, readerCount: 12, options: Schema.options(isReadOnly: isReadOnly))
            }
            try Schema.prepare(pool, history, path: path)
            try self.cipher.verifyKey(pool, path)
            ballast.reserve()
            self.trust = trust
            writer = Mutex(Writer())
        } catch { throw StoreError(translating: error) }
    }

    func invalidateFreeSpace() { writer.withLock { $0.reserve?.invalidate() } }

    func betweenTransactions(_ body: () -> Bool) -> Bool { writer.withLock { _ in body() } }

    func attach(_ observer: CorruptionGuard, reserve: SpaceReserve) throws {
        writer.withLock { $0.reserve = reserve }
        try corruptionGuard.storeIfNil(observer).attach()
        guard queue != nil else { return }
        try detectingCorruption { try pool.openReaders() }
        if pool.isReadOnly { return }
        let copier: WALCopier = try withWriter { db, _ in
            try WALCopier(path: reserve.files.database, writer: db)
        }
        writer.withLock { $0.copier = copier }
    }

    // MARK: The lease

    package func acquireLease(
        _ decideStart: @escaping @Sendable (StoredStart?) -> StartDecision
    ) throws -> WriterLease {
        try detectingCorruption { try takeOver(decideStart) }
    }

    private func takeOver(
        _ decideStart: @escaping @Sendable (StoredStart?) -> StartDecision
    ) throws -> WriterLease {
        try writer.withLock { writer in
            try pool.read(StructureCheck.atStart)
            let lease: WriterLease
            do {
                lease = try pool.write { db in
                    if try !LiveCounts.hasCounts(db) { try LiveCounts.recount(db) }
                    let lease = try SQLiteStart.nextLease(db, decideStart)
                    try SQLiteStart.save(lease, db)
                    _ = try SQLiteStart.migrateIdempotencyNames(db)
                    return lease
                }
            } catch {
                // On a full or read-only disk, the server still starts and serves its records.
                let failure = StoreError(translating: error)
                let isDiskReadOnly: Bool = pool.isReadOnly && failure.isWriteRefusal
                guard failure == .diskFull || isDiskReadOnly else { throw failure }
                lease = try pool.read { try SQLiteStart.nextLease($0, decideStart) }
                writer.unsavedLease = lease
            }
            writer.changes = try pool.read { db in
                SQLiteChanges(
                    try StoredCounters.read(db),
                    dirtyLeaves: try db.integer("SELECT count(*) FROM dirty"),
                    trust: trust, cipher: cipher, tracksDeletedRanges: true)
            }
            writer.lease = lease.number
            try pool.read { try writer.changes?.idempotency.load($0) }
            return lease
        }
    }

    // MARK: Writing

    package func perform(
        _ transaction: RecordTransaction, under lease: WriterLease,
        done: @escaping @Sendable (Result<CommittedTransaction, StoreError>) -> Void
    ) {
        let work = { @Sendable in
            let result: Result<CommittedTransaction, StoreError> = Result {
                try self.detectingCorruption { try self.perform(transaction, lease) }
            }.mapError { StoreError(translating: $0).transientIfCannotOpen }
            if case .success(let committed) = result {
                self.notifier.publish(committed, under: lease)
            }
            done(result)
        }
        if let queue { queue.async(execute: work) } else { work() }
    }

    private func perform(
        _ transaction: RecordTransaction, _ lease: WriterLease
    ) throws -> CommittedTransaction {
        let reserveIfDiskLow = writer.withLock {
            $0.reserve?.isScarceForTransaction() == true ? $0.reserve : nil
        }
        if reserveIfDiskLow?.isWALTooLong == true { checkpointIfPossible() }
        return try writer.withLock { writer in
            guard let changes = writer.changes else { throw StoreError.closed }
            // After corruption, writes are refused so that the files can be salvaged unchanged.
            if monitor.isFenced, let corruption = corruptionGuard.load()?.corruption {
                throw corruption.error
            }
            guard writer.lease == lease.number else { throw StoreError.leaseLost }
            defer { writer.reserve?.didWrite(exchange(&changes.insertedBytes, with: 0)) }
            let oldCounters = changes.counters
            do {
                let committed = try pool.write { db in
                    if let unsavedLease = writer.unsavedLease {
                        try SQLiteStart.save(unsavedLease, db)
                        if try SQLiteStart.migrateIdempotencyNames(db) {
                            changes.idempotency = .init()
                        }
                    }
                    let committed = try run(transaction, changes, db: db)
                    if changes.hasApplicationRecords { try reserveIfDiskLow?.check(db) }
                    return committed
                }
                changes.idempotency.didCommit()
                try corruptionGuard.load()?.checkPaths()  // Throws if a file was moved or deleted.
                corruptionGuard.load()?.createWALMarker()
                writer.unsavedLease = nil
                changes.trimCaches()
                return committed
            } catch {
                changes.invalidate(oldCounters)
                throw error
            }
        }
    }

    private func run(
        _ transaction: RecordTransaction, _ changes: SQLiteChanges, db: Database
    ) throws -> CommittedTransaction {
        let start: ContinuousClock.Instant? = queue == nil ? nil : .now
        var transaction = transaction
        var reads = transaction.begin()
        var corruptItems: Set<CorruptItem> = []
        let oldFeedEnd = changes.counters.feedEnd
        changes.begin(wallMs: transaction.input.wallMilliseconds)
        try trust.prepareForWriting(db)
        while true {
            let snapshot = SQLiteSnapshot(db, caches: changes.caches, trust: trust, cipher: cipher)
            var loaded = try SQLiteLoader(
                snapshot, idempotency: changes.idempotency, rows: changes.verifiedRows
            )
            .load(reads)
            if let missed = snapshot.verifier.firstMissingFromIndex {
                try StructureCheck.checkAbsent(missed, db)
            }
            loaded.undoClassUsage = changes.counters.undo
            corruptItems.formUnion(loaded.corruption)
            switch transaction.resume(loaded) {
            case .more(let stepChanges, let nextReads):
                try changes.apply(stepChanges, db)
                reads = nextReads
            case .done(let stepChanges, var result):
                try changes.apply(stepChanges, db)
                try changes.updateDeletedRanges(db)
                try changes.idempotency.trim(db)
                result.counts.recordsRevoked = changes.takeRevokedCount()
                result.counts.losingCommitsDropped = changes.takeLosingCommitsDropped()
                changes.counters.stamp = result.lastTimestamp
                let hasChanged =
                    changes.counters.feedEnd != oldFeedEnd || result.newFeedEpoch != nil
                if hasChanged || !stepChanges.isEmpty { try changes.save(db) }
                return CommittedTransaction(
                    outcome: result, feedEnd: FeedPosition(column: changes.counters.feedEnd),
                    hasChanged: hasChanged, corruptItems: corruptItems,
                    workTime: start?.duration(to: .now))
            }
        }
    }

    /// Runs one step of a scrub, repairs what it can locally, and returns the other corruption.
    package func inspect(
        after cursor: ScrubCursor, limit: Int
    ) throws -> (damage: Set<CorruptItem>, isRepaired: Bool) {
        func scan() throws -> SQLiteInspection {
            try pool.read { db in
                let snapshot = SQLiteSnapshot(
                    db, caches: SQLiteCaches(), trust: trust, cipher: cipher)
                return try SQLiteInspection(snapshot, after: cursor, limit: limit)
            }
        }
        return try detectingCorruption {
            var inspection = try scan()
            let lost = inspection.lostCommits
            if !lost.isEmpty {
                try repair { db in for commit in lost { try SQLiteRepair.restore(commit, db) } }
                inspection = try scan()
            }
            if inspection.areDigestsWrong { try repair(SQLiteRepair.resetDigests) }
            if inspection.areDeletedRangesWrong {
                try repair { try DeletedRangeBackfill(resetting: $0).save($0) }
            }
            return (
                inspection.corruptItems,
                !lost.isEmpty || inspection.areDigestsWrong || inspection.areDeletedRangesWrong
            )
        }
    }

    /// Evicts unused pages from SQLite's caches, without waiting.
    package func evictPages() { pool.releaseMemory() }

    package var corruptPageCount: Int { monitor.failureCount }

    package var diskCalls: DiskCalls { monitor.calls }

    /// Translates errors, and reports corruption to the guard so that the database is rebuilt.
    private func detectingCorruption<T>(_ body: () throws -> T) throws -> T {
        do { return try body() } catch let refusal as SyncViolation { throw refusal } catch {
            let failure = StoreError(translating: error)
            corruptionGuard.load()?.reportIfCorruption(failure)
            throw failure
        }
    }

    private func repair(_ body: (Database) throws -> Void) throws {
        try writer.withLock { writer in
            try pool.write(body)
            if let counters = writer.changes?.counters { writer.changes?.invalidate(counters) }
        }
    }

    package func save(_ certificate: Certificate) throws {
        try detectingCorruption {
            try writer.withLock { _ in try pool.write { db in try trust.save(certificate, db) } }
        }
    }

    /// Runs a transaction of housekeeping, unless the database is corrupt or the lease unsaved.
    ///
    /// - Parameter step: Returns whether it has changed anything.
    func housekeep(_ step: @Sendable (SQLiteChanges, Database) throws -> Bool) throws -> Bool {
        try writer.withLock { writer in
            guard let changes = writer.changes, writer.unsavedLease == nil,
                corruptionGuard.load()?.corruption == nil
            else { return false }
            defer { corruptionGuard.load()?.createWALMarker() }
            do { return try detectingCorruption { try pool.write { try step(changes, $0) } } } catch
            {
                changes.invalidate(changes.counters)
                throw error
            }
        }
    }

    func checkpoint(_ kind: WALCheckpoint, timeoutMilliseconds: Int32 = 0) throws {
        try writer.withLock { writer in
            writer.copier?.wait()
            defer { corruptionGuard.load()?.createWALMarker() }
            if kind == .truncate { try corruptionGuard.load()?.removeWALMarker() }
            try detectingCorruption {
                try pool.withWriter {
                    try kind.run(on: $0, timeoutMilliseconds: timeoutMilliseconds)
                }
            }
        }
    }

    /// Ignores errors: a busy reader or a full disk only postpones the checkpoint.
    /// `CorruptionGuard` records corruption, and `SyncFence` a failed sync.
    func checkpointIfPossible(_ kind: WALCheckpoint = .truncate) {
        guard let reserve = writer.withLock({ $0.reserve }),
            !reserve.isScarce
                || (try? detectingCorruption { try pool.read(reserve.allowsCheckpoint) }) == true
        else { return }
        try? checkpoint(kind)
    }

    /// Lends the writing connection, outside any transaction, while nothing else changes the files.
    func withWriter<T: Sendable>(_ body: (Database, PageMonitor) throws -> T) throws -> T {
        try writer.withLock { writer in
            writer.copier?.wait()
            return try detectingCorruption { try pool.withWriter { try body($0, monitor) } }
        }
    }

    func walFrameCount() throws -> Int {
        try pool.withWriter { ChecksumVFS.databaseFile(of: $0.handle)?.walIndex.frameCount ?? 0 }
    }

    /// Lends a reading connection without opening a snapshot.
    func withReader(_ body: (Database) throws -> Void) throws {
        try detectingCorruption { try pool.withReader(body) }
    }

    /// Runs `body` between transactions, while the main file holds every commit.
    ///
    /// - Returns: nil if a long read keeps the checkpoint from completing.
    func afterFullCheckpoint<T>(_ body: () throws -> T) throws -> T? {
        // Empty the WAL if possible, as even a checkpointed frame causes a rebuild if corrupt.
        // A WAL that is in use keeps its blocks, or the next commits would have to allocate them.
        checkpointIfPossible(try walFrameCount() > 1 ? .recycle : .truncate)
        return try writer.withLock { writer in
            writer.copier?.wait()
            do {
                try detectingCorruption {
                    try pool.withWriter {
                        try WALCheckpoint.copy.run(on: $0, timeoutMilliseconds: 20)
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
        // Every commit is durable in the WAL, which the next start replays.
        try? checkpoint(.truncate)
        // Remove the marker that says that the WAL is not empty. If that fails, the
        // next start does a needless but harmless rebuild.
        try? corruptionGuard.load()?.removeWALMarker()
        writer.withLock { $0.copier.take() }?.close()
        pool.close()
        corruptionGuard.load()?.detach()
        // Reserve the space that the WAL has freed for the next start.
        ballast.reserve()
    }

    // MARK: Reading

    package func read<T>(_ body: (any RecordSnapshot) throws -> T) throws -> T {
        try detectingCorruption {
            try pool.read { db in
                try body(
                    SQLiteSnapshot(
                        db, caches: SQLiteCaches(reader: db), trust: trust, cipher: cipher))
            }
        }
    }

    package func readDigests<T>(_ body: (any RecordIndex) throws -> T) throws -> T {
        try detectingCorruption {
            let digests = try refreshedDigests()
            return try pool.read { db in
                try body(
                    SQLiteSnapshot(
                        db, caches: SQLiteCaches(reader: db), trust: trust, cipher: cipher,
                        digests: digests))
            }
        }
    }

    /// Brings the digests up to date with the records; cheap where nothing changed.
    private func refreshedDigests() throws -> SQLiteDigests {
        try writer.withLock { writer in
            let dirtyCount = writer.changes?.dirtyLeaves.count ?? 1  // If unknown, assume some.
            return try digests.withLock { digests in
                if try digests.update(in: pool, dirtyCount: dirtyCount) {
                    writer.changes?.dirtyLeaves.clear()
                }
                return digests
            }
        }
    }

    /// Refreshes the digests early if so many leaves are dirty that anti-entropy would stall, and
    /// keeps the WAL short.
    package func runDeferredWork(isContended: Bool) throws {
        let dirty = writer.withLock { $0.changes?.dirtyLeaves.count ?? 0 }
        if dirty > StoreLimits.dirtyLeaves(isContended: isContended) { try readDigests { _ in } }
        let isCheckpointDue: Bool = try writer.withLock { writer in
            guard let copier: WALCopier = writer.copier else { return false }
            return try pool.withWriter { copier.advance(after: $0) }
        }
        if isCheckpointDue { checkpointIfPossible(.copy) }
    }
}
