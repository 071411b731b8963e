// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshCrypto
// A store acts for one identity, so its users need that module too.
@_exported public import MeshIdentity
package import MeshRules
internal import MeshTrust
internal import Synchronization

/// A node's replica of the records. It opens the database, and connects a reader and a writer.
///
/// Records are grouped into scopes, and each author appends to its own signed log in each scope.
/// `StoreWriter` batches local writes and peers' commits into transactions. `MeshRules` computes
/// what a transaction changes, and a `RecordStore` puts the changes on disk. A write is
/// acknowledged only after it is durable and the caches are invalidated. `StoreReader` reads from
/// snapshots, so a read never waits for the writer.
///
/// Only the code that assembles a node or an offline tool holds a `Store`. A service is given the
/// reader, or the writer if it writes records.
package final class Store: Sendable {
    /// `StartDecision` needs this many random bytes for the IDs of a new process.
    private static let startRandomByteCount: Int = 24

    package let reader: StoreReader
    package let writer: StoreWriter
    private let queue: WriterQueue
    private let watermarkStore: (any WatermarkStore)?
    private let isClosed: Atomic<Bool> = Atomic(false)

    /// Opens the store of a joined node, wherever its records are kept.
    ///
    /// - Parameters:
    ///   - random: returns the given number of random bytes.
    ///   - wallMilliseconds: the wall clock, for timestamps.
    ///   - watermarkStore: remembers, outside the database, how far the previous process had
    ///     written. A database that is behind this watermark has lost writes.
    ///   - resumedState: taken from an earlier store, to simulate a resumed virtual machine.
    ///   - lineageLengthMax: lets tests override `RuleLimits.lineageLengthMax`.
    ///   - cipher: the encryption at rest; nil for none.
    ///   - writeRefusal: if the database was opened read-only, the error that every write returns.
    package init(
        records: any RecordStore, localState: any LocalStateStore, identity: DataDirectory.Identity,
        lock: DataDirectory.Lock?, cipher: StorageCipher? = nil,
        random: @escaping @Sendable (Int) -> [UInt8] = Sodium.random,
        wallMilliseconds: @escaping @Sendable () -> UInt64,
        watermarkStore: (any WatermarkStore)? = nil, resumedState: StoredStart? = nil,
        lineageLengthMax: Int = RuleLimits.lineageLengthMax, limits: SizeLimits = SizeLimits(),
        writeRefusal: StoreError? = nil
    ) throws(StoreError) {
        let statistics = StoreStatistics()
        let lease: WriterLease
        self.watermarkStore = watermarkStore
        queue = WriterQueue(leasedStore: records as? any LeasedStore, statistics: statistics)
        do {
            let randomBytes = random(Self.startRandomByteCount)
            let now = wallMilliseconds()
            let node = identity.certificate.node
            let watermark = watermarkStore?.read()
            lease = try records.acquireLease { stored in
                StartDecision(
                    stored, watermark: watermark, node: node, random: randomBytes, wall: now,
                    resumedState: resumedState)
            }
            let process = ProcessState(
                lease.start, wasRolledBack: watermark.map { $0.position > lease.feedEnd } ?? false,
                watermarkStore: watermarkStore, random: random, wall: wallMilliseconds)
            reader = try StoreReader(
                records: records, localState: localState, identity: identity, lock: lock,
                cipher: cipher, lease: lease, process: process, queue: queue,
                statistics: statistics, limits: limits)
            writer = StoreWriter(
                reader: reader, queue: queue, lease: lease, lineageLengthMax: lineageLengthMax)
            try reader.fleetConfig.load()
            try reader.permanentRecords.loadFromLogs()
            try writer.retries.loadHistoryGaps()
        } catch { throw StoreError(error) }
        reader.process.saveWatermark(at: lease.feedEnd)
        records.notifier.listen { [weak reader, ownLease = lease.number] notice in
            if notice.lease != ownLease { reader?.reload(after: notice) }
        }
        queue.suspend(with: writeRefusal)
        statistics.isDiskFull.store(writeRefusal == .diskFull, ordering: .relaxed)
        do {
            if writeRefusal == nil { try records.save(identity.certificate) }
            try reader.certificates.reloadOwn()
        } catch {
            // The node must start even if the disk is too full to save the certificate. The node
            // reads its certificate from a file, and the row in the database only serves peers.
            guard StoreError(error) == .diskFull else { throw StoreError(error) }
            statistics.isDiskFull.store(true, ordering: .relaxed)
        }
    }

    /// Registers callbacks for the store's events. Call this before the first write.
    package func observe(_ observers: StoreObservers) { reader.observers = observers }

    /// Sets the ID of this copy of the database. Two copies with the same ID could issue the same
    /// serial numbers for sales receipts. Call this before the first write.
    package func identifyCopy(as copyID: String) {
        reader.process.setCopyID(SeriesAllocator.hash(copyID))
    }

    /// Makes the store switch to new logs whenever the hypervisor reports a restore.
    package func attach(_ clock: VMClock) { reader.process.attach(clock) }

    /// Call this several times a second, so that the store can detect a pause or a restore.
    ///
    /// - Parameter wall: milliseconds since 1970 by the host's clock.
    package func heartbeat(at wall: UInt64) {
        // A machine that was restored from a snapshot has forgotten its latest counter decrements.
        // It could subtract the same units twice, so block further decrements until it catches up.
        reader.rights.blockIfVMRestored()
        reader.process.heartbeat(at: wall)
    }

    /// The state of this process, as a snapshot of its virtual machine would retain it.
    package var resumedState: StoredStart {
        StoredStart(
            node: reader.author.node, generation: reader.author.generation,
            incarnation: reader.incarnation,
            epoch: reader.epoch, position: reader.lastPosition,
            recordsWritten: reader.process.read { $0.recordsWritten })
    }

    /// Waits for the queued writes to finish, then checkpoints and closes the database.
    package func close() {
        if isClosed.exchange(true, ordering: .relaxed) { return }
        queue.close()
        writer.waitUntilIdle()
        reader.records.close()
        reader.localState.close()
        watermarkStore?.unlock()
    }

    /// Closes the store and unlocks its directory, even if parts of the store stay in memory.
    package func release() {
        close()
        // The observers refer to the store's owner, which would otherwise never be freed.
        reader.observers = StoreObservers()
        reader.lock?.release()
    }
}
