// SPDX-License-Identifier: Apache-2.0

package import MeshCrypto
package import MeshStore
internal import Synchronization

/// A server's store on a real disk, rebuilt on opening if its database is corrupt.
package struct RecoveringStore: NodeStorage {
    /// The disk counts as full below the first amount, until the second can be allocated.
    private static let (lowSpace, sufficientSpace) = (64 << 10, 1 << 20)

    /// The open store.
    package let store: Store
    /// What recent rebuilds saved and lost.
    package let journal: any RecoveryStatus
    private let files: DatabaseFiles
    private let records: SQLiteRecords
    private let corruptionGuard: CorruptionGuard

    /// Opens or creates the store; the parameters are those of `Store`.
    package static func open(
        path: String, identity: DataDirectory.Identity, lock: DataDirectory.Lock?,
        seal: StorageSeal?, machine: (any MachineMemory)?,
        wallMilliseconds: @escaping @Sendable () -> UInt64, notify: (StorageEvent) -> Void
    ) throws -> RecoveringStore {
        let files = DatabaseFiles(database: path)
        files.discardDraft()
        try files.installCommittedDraft()
        try SchemaProbe.check(path)
        let journal = RecoveryJournal(ofDatabase: path)
        func openStore(_ corruptionGuard: CorruptionGuard) throws -> RecoveringStore {
            let records = try SQLiteRecords(
                path: path, trust: TrustDirectory(root: identity.root, own: identity.certificate),
                seal: seal)
            try records.attach(corruptionGuard)
            let store = try Store(
                records: records, notes: SQLiteNotes(path: path + "-notes"), identity: identity,
                lock: lock, seal: seal, wallMilliseconds: wallMilliseconds, machine: machine)
            return RecoveringStore(
                store: store, journal: journal, files: files, records: records,
                corruptionGuard: corruptionGuard)
        }
        func rebuildAndOpen(after corruption: Corruption) throws -> RecoveringStore {
            guard files.hasSpaceForRebuild else {
                throw StoreError.unusable(
                    "\(path) is corrupt (\(corruption.cause)) and rebuilding it needs \(files.spaceForRebuild >> 20 + 1) MiB of free space: free some and start again"
                )
            }
            notify(.rebuildStarted(corruption))
            defer { files.discardDraft() }
            let report = try DatabaseRebuild(
                target: files.draft, identity: identity, seal: seal, now: wallMilliseconds()
            ).run(from: DatabaseImage(path: path), after: corruption)
            try journal.append(report)
            try files.commitDraft()
            try files.installCommittedDraft()
            notify(.rebuildFinished(salvagedRecords: report.salvagedRecords))
            let opened = try openStore(CorruptionGuard(files))
            opened.store.compareCertificates()
            return opened
        }
        if let found = try corruptionToRebuild(in: files) {
            return try rebuildAndOpen(after: found)
        }
        let corruptionGuard = try CorruptionGuard(files)
        do { return try openStore(corruptionGuard) } catch {
            corruptionGuard.note(StoreError(translating: error))
            corruptionGuard.detach()
            guard let found = corruptionGuard.corruption else { throw error }
            return try rebuildAndOpen(after: found)
        }
    }

    private static func corruptionToRebuild(in files: DatabaseFiles) throws -> Corruption? {
        guard files.wasCreated else { return nil }
        let image = try DatabaseImage(path: files.database)
        // Without space the server runs on what it can read, unless SQLite would discard the log.
        guard files.hasSpaceForRebuild || image.audit.isCorrupt || !files.exists(files.database)
        else { return nil }
        return try files.requestedRebuild ?? image.findCorruption().map { Corruption(cause: $0) }
    }

    /// The corruption found since the store was opened.
    package var corruption: Corruption? { corruptionGuard.corruption }

    /// Whether closing and reopening the store would rebuild it.
    package var needsRestart: Bool { corruption != nil && files.hasSpaceForRebuild }

    /// Probes the disk, and checkpoints if the store is idle.
    package func maintain(isIdle: Bool) {
        probeDisk()
        if isIdle { checkpoint() }
    }

    /// Notices removed files and changes in free space without waiting for a write.
    private func probeDisk() {
        try? corruptionGuard.checkPaths()  // A failure shows in `corruption`.
        corruptionGuard.updatePolicy()
        let statistics = store.statistics
        let isSuspect =
            statistics.isDiskFull.load(ordering: .relaxed) || files.freeSpace < Self.lowSpace
        let isFull = isSuspect && !files.canAllocate(Self.sufficientSpace)
        statistics.isOutOfSpace.store(isFull, ordering: .relaxed)
        statistics.isDiskFull.store(isFull, ordering: .relaxed)
    }

    /// Moves the write-ahead log into the database file, where a flipped bit can be corrected.
    private func checkpoint() {
        guard files.logSize > 0, files.freeSpace > files.logSize else { return }
        // A busy reader only postpones it, and corruption shows in `corruption`.
        try? records.checkpoint()
    }
}
