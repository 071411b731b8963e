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
/// Records are stored in signed logs, one for each author and scope. `StoreWriter` batches local
/// writes and peers' commits into transactions, `MeshRules` decides their changes, and a
/// `RecordStore` makes them durable. A write is acknowledged only once it is durable and the caches
/// are invalidated. `StoreReader` reads snapshots, which never wait for the writer.
///
/// Only the code that assembles a node or an offline tool holds a `Store`. A service is given the
/// reader, or the writer if it writes records.
package final class Store: Sendable {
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
    ///   - watermarkStore: passes this process's progress to the next one, to detect lost writes.
    ///   - resumedState: taken from an earlier store, to simulate a resumed virtual machine.
    ///   - lineageLengthMax: limits the chain of this node's earlier logs that a new log continues.
    ///   - cipher: the encryption at rest; nil for none.
    ///   - suspension: the error for every job, if the records were opened read-only.
    package init(
        records: any RecordStore, localState: any LocalStateStore, identity: DataDirectory.Identity,
        lock: DataDirectory.Lock?, cipher: StorageCipher? = nil,
        random: @escaping @Sendable (Int) -> [UInt8] = Sodium.random,
        wallMilliseconds: @escaping @Sendable () -> UInt64,
        watermarkStore: (any WatermarkStore)? = nil, resumedState: StoredStart? = nil,
        lineageLengthMax: Int = RuleLimits.lineageLengthMax, suspension: StoreError? = nil
    ) throws(StoreError) {
        let statistics = StoreStatistics()
        let lease: WriterLease
        self.watermarkStore = watermarkStore
        queue = WriterQueue(leasedStore: records as? any LeasedStore, statistics: statistics)
        do {
            let bits = random(24)
            let now = wallMilliseconds()
            let node = identity.certificate.node
            let watermark = watermarkStore?.read()
            lease = try records.acquireLease { stored in
                StartDecision(
                    stored, watermark: watermark, node: node, random: bits, wall: now,
                    resumedState: resumedState)
            }
            let process = ProcessState(
                lease.start, wasRolledBack: watermark.map { $0.position > lease.feedEnd } ?? false,
                watermarkStore: watermarkStore, random: random, wall: wallMilliseconds)
            reader = try StoreReader(
                records: records, localState: localState, identity: identity, lock: lock,
                cipher: cipher, lease: lease, process: process, queue: queue, statistics: statistics
            )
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
        queue.suspend(with: suspension)
        statistics.isDiskFull.store(suspension == .diskFull, ordering: .relaxed)
        do {
            if suspension == nil { try records.save(identity.certificate) }
            try reader.certificates.reloadOwn()
        } catch {
            // A full disk must not prevent the start: only peers need the database's copy of the
            // certificate, because this node reads its own from a file.
            guard StoreError(error) == .diskFull else { throw StoreError(error) }
            statistics.isDiskFull.store(true, ordering: .relaxed)
        }
    }

    /// Call this before the first job.
    package func observe(_ observers: StoreObservers) { reader.observers = observers }

    /// Sets a fingerprint that differs between the database and any copy of it, so that a copy does
    /// not issue the same serial numbers for sales receipts. Call this before the first write.
    package func identifyCopy(as description: String) {
        reader.process.setCopyID(SeriesAllocator.hash(description))
    }

    /// Makes the store switch to new logs whenever the hypervisor reports a restore.
    package func attach(_ clock: VMClock) { reader.process.attach(clock) }

    /// Call this several times a second, so that the store can detect a pause or a restore.
    ///
    /// - Parameter wall: milliseconds since 1970 by the host's clock.
    package func heartbeat(at wall: UInt64) {
        // A restored machine has forgotten decrements of bounded counters, so it must pause them.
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

    /// Finishes the waiting jobs, and checkpoints.
    package func close() {
        if isClosed.exchange(true, ordering: .relaxed) { return }
        queue.close()
        writer.waitUntilIdle()
        reader.records.close()
        reader.localState.close()
        watermarkStore?.unlock()
    }
}
