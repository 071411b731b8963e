// SPDX-License-Identifier: Apache-2.0

package import MeshReplication
package import MeshRules
package import MeshTrust

/// The interface between the storage rules (`MeshRules`) and a database.
///
/// Reads and changes are passed in batches, so a database across a network needs few round trips.
/// An implementation validates nothing itself. `SQLiteRecords` is the default, and the tests
/// compare it with an in-memory implementation.
///
/// `perform` is asynchronous, but the other calls block. A Swift task must make them on `readers`,
/// while a work queue uses its own thread. Debug builds check that the engine's thread never reads.
package protocol RecordStore: Sendable {
    /// Announces every transaction that changed something, including those of other processes.
    var notifier: CommitNotifier { get }

    /// The threads on which tasks wait for this database.
    var readers: ReaderPool { get }

    /// Takes the exclusive right to write, which the previous holder loses.
    ///
    /// - Parameter start: decides from the last process's stored state how this one continues.
    func acquireLease(_ start: @escaping @Sendable (StoredStart?) -> StartDecision) throws
        -> WriterLease

    /// Runs the reads and changes of a `RecordTransaction` in one database transaction.
    ///
    /// - Parameter done: is called once the changes are durable, or the transaction has failed.
    func perform(
        _ transaction: RecordTransaction, under lease: WriterLease,
        done: @escaping @Sendable (Result<CommittedTransaction, StoreError>) -> Void)

    /// Reads a consistent snapshot, without waiting for the writer.
    func read<T>(_ body: (any RecordSnapshot) throws -> T) throws -> T

    /// Reads a snapshot whose anti-entropy digests are up to date.
    func readDigests<T>(_ body: (any RecordIndex) throws -> T) throws -> T

    /// Announces that the digests of these sites are about to be read. A store that refreshes them
    /// scope by scope can then do so in one transaction.
    func prepareDigests(ofSites sites: Set<String>) throws

    /// Stores a certificate that the caller has verified.
    func save(_ certificate: Certificate) throws

    /// Performs the work that a transaction has deferred until after its jobs were completed.
    ///
    /// - Parameter isContended: see `StoreWriter.isContended`.
    func runDeferredWork(isContended: Bool) throws

    func close()
}

extension RecordStore {
    package func prepareDigests(ofSites sites: Set<String>) {}

    package func runDeferredWork(isContended: Bool) {}
}

/// Upkeep of a record store that owns its database files. A database server does this itself.
package protocol PageMaintenance: Sendable {
    /// Checks derived data against the commits that the scrubber reads next, and rebuilds whatever
    /// disagrees.
    ///
    /// - Returns: the corrupt items that must be fetched from a peer, and whether anything was
    ///   rebuilt locally.
    func inspect(
        after cursor: ScrubCursor, limit: Int
    ) throws -> (damage: Set<CorruptItem>, isRepaired: Bool)

    /// Evicts unused pages from the cache, asynchronously.
    func evictPages()

    /// The number of pages that have failed their checksum.
    var corruptPageCount: Int { get }

    var diskCalls: DiskCalls { get }
}

/// The exclusive right to write, which lasts until another process takes it.
package struct WriterLease: Hashable, Sendable {
    /// Increases with each holder.
    package let number: UInt64
    /// The writer generation and feed epoch with which this process starts.
    package let start: StartDecision
    /// The end of the change feed when the lease was taken.
    package let feedEnd: FeedPosition

    package init(number: UInt64, start: StartDecision, feedEnd: FeedPosition) {
        self.number = number
        self.start = start
        self.feedEnd = feedEnd
    }
}

package struct CommittedTransaction: Sendable {
    package let outcome: TransactionResult
    package let feedEnd: FeedPosition
    package let hasChanged: Bool
    /// The corruption that the transaction's reads found.
    package let corruptItems: Set<CorruptItem>
    /// How long the transaction took before its commit; nil if the store does not measure that.
    package let workTime: Duration?

    package init(
        outcome: TransactionResult, feedEnd: FeedPosition, hasChanged: Bool,
        corruptItems: Set<CorruptItem>, workTime: Duration? = nil
    ) {
        self.outcome = outcome
        self.feedEnd = feedEnd
        self.hasChanged = hasChanged
        self.corruptItems = corruptItems
        self.workTime = workTime
    }
}
