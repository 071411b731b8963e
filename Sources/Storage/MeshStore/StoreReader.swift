// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
internal import MeshReplication
package import MeshRules
internal import MeshTrust
internal import Synchronization

/// The read side of a store: snapshots, caches, and services that interpret the records.
///
/// It cannot write a record. It can store certificates and unreplicated local state, such as peer
/// addresses, and it queues the repair of any corruption that a read finds.
package final class StoreReader: Sendable {
    package let identity: DataDirectory.Identity
    /// Encrypts this server's records at rest; nil if they are not encrypted.
    package let cipher: StorageCipher?
    /// Distinguishes this process from the node's earlier ones in the membership protocol.
    package let incarnation: Incarnation
    package let localState: any LocalStateStore
    package let revoked: RevokedSet
    package let purging: PurgeState
    package let statistics: StoreStatistics
    /// Set if the records are in a database server, where a lease decides which process writes.
    package let leasedStore: (any LeasedStore)?

    let records: any RecordStore
    let process: ProcessState
    let limits: SizeLimits
    let caches: ReadCaches = ReadCaches()

    // The services below are stateless views of the reader, so their state is here.
    let certificateCache: CertificateDirectory.Cache
    let fleetCache: FleetChanges.Cache = FleetChanges.Cache()
    let recovery: Mutex<(any RecoveryStatus)?> = Mutex(nil)
    let catchUp: Mutex<CatchUp> = Mutex(CatchUp())
    let permanentSet: Mutex<PermanentSet> = Mutex(PermanentSet())
    let rightsDirectory: Mutex<RightsDirectory>

    /// The data directory stays locked until `Store.release`, or while any part is in use.
    let lock: DataDirectory.Lock?
    private let queue: WriterQueue
    private let lockedObservers: Mutex<StoreObservers> = Mutex(StoreObservers())
    private let feedEnd: Mutex<FeedTail>

    init(
        records: any RecordStore, localState: any LocalStateStore, identity: DataDirectory.Identity,
        lock: DataDirectory.Lock?, cipher: StorageCipher?, lease: WriterLease,
        process: ProcessState, queue: WriterQueue, statistics: StoreStatistics, limits: SizeLimits
    ) throws {
        revoked = try records.read {
            RevokedSet(try $0.revocations(), retired: try $0.retiredNodes())
        }
        purging = try records.read { try PurgeState($0, root: identity.root) }
        self.records = records
        self.localState = localState
        self.identity = identity
        self.lock = lock
        self.cipher = cipher
        self.process = process
        self.queue = queue
        self.statistics = statistics
        self.limits = limits
        incarnation = lease.start.incarnation
        leasedStore = records as? any LeasedStore
        feedEnd = Mutex(FeedTail(at: lease.feedEnd))
        let certificate = identity.certificate
        rightsDirectory = Mutex(
            RightsDirectory(own: certificate.node, site: certificate.ticket.site))
        certificateCache = CertificateDirectory.Cache(own: certificate)
    }

    // MARK: Status

    package var site: String { identity.certificate.ticket.site }
    /// The site of this server's applications. All shards of the centre share one such site.
    package var defaultSite: String { identity.certificate.ticket.defaultSite }
    /// This node in its current writer generation.
    package var author: Author {
        Author(node: identity.certificate.node, generation: process.read { $0.generation })
    }
    /// Milliseconds since 1970, by the corrected clock.
    package var nowMs: UInt64 { process.nowMs }
    /// A store that owns its database files is always available.
    package var availability: Availability { leasedStore?.availability ?? .available }
    /// Why every write would be refused now, if so.
    package var writeRefusal: StoreError? { queue.writeRefusal }
    /// Why every job is refused while the disk is stalled or read-only.
    package var suspension: StoreError? { queue.suspension }
    package var transactionCount: Int { statistics.transactions.load(ordering: .relaxed) }
    package var corruptionEvents: Int { statistics.corruptionEvents.load(ordering: .relaxed) }
    /// For each log with a gap, the sequence numbers that its author has to send again.
    package var historyGaps: [LogName: ClosedRange<UInt64>] {
        process.read { $0.historyGaps.ranges }
    }

    // MARK: Services

    package var readers: ReaderPool { records.readers }
    /// Nil if the files belong to a database server.
    package var pages: (any PageMaintenance)? { records as? any PageMaintenance }
    package var escrowedKeys: EscrowedKeys { EscrowedKeys(localState: localState, cipher: cipher) }
    /// Whether the tokens, revocations and policies are known to be complete.
    package var accessScopes: AccessScopes { AccessScopes(store: self) }
    package var certificates: CertificateDirectory { CertificateDirectory(store: self) }
    package var policies: PolicyCatalog { PolicyCatalog(store: self) }
    /// The operator's changes to site groups and seed addresses.
    package var fleetConfig: FleetChanges { FleetChanges(store: self) }
    /// Erasures, policies and other records that must outlive their log.
    package var permanentRecords: PermanentRecords { PermanentRecords(store: self) }
    package var peers: SavedPeers { SavedPeers(localState: localState) { self.nowMs } }
    package var deliveries: SavedDeliveries { SavedDeliveries(localState: localState) }
    /// Which servers may decrement bounded counters.
    package var rights: RightsRegistry { RightsRegistry(store: self) }
    package var logs: LogReader { LogReader(source: self, mesh: identity.root.meshID) }
    package var pending: PendingReader { PendingReader(store: self) }
    package var barriers: BarrierReader { BarrierReader(store: self) }
    package var streams: CommitStreams { CommitStreams(store: self) }
    package var bookmarks: FeedBookmarks { FeedBookmarks(store: self) }
    package var repairs: RepairGate { RepairGate(store: self) }
    package var scrubber: Scrubber { Scrubber(store: self) }

    // MARK: Following commits

    /// A random ID that changes at each start and after some repairs. Cursors include it, as a
    /// restore may reuse positions.
    package var epoch: [UInt8] { process.read { $0.epoch } }

    package var lastPosition: FeedPosition { feedEnd.withLock { $0.position } }

    var observers: StoreObservers {
        get { lockedObservers.withLock { $0 } }
        set { lockedObservers.withLock { $0 = newValue } }
    }

    package func skipUnchanged(_ namespace: String, after position: FeedPosition) -> FeedPosition {
        feedEnd.withLock { $0.skipUnchanged(namespace, after: position) }
    }

    func advance(to position: FeedPosition, touching touched: TouchedKeys) -> FeedUpdate {
        feedEnd.withLock { $0.advance(to: position, touching: touched) }
    }

    /// Reloads everything after another process that shares the database has committed. The
    /// keys that the other process changed are `.unknown`.
    func reload(after notice: CommitNotifier.Notice) {
        caches.invalidateAll()
        // A failed read can be skipped, because the next reload reads all revocations again.
        let revocations = attempt("read the revocations", allRevocations) ?? []
        process.setEpoch(notice.epoch)
        let newlyRevoked = revoked.insert(revocations)
        if !newlyRevoked.isEmpty {
            caches.invalidateAccess()
            observers.revoked(newlyRevoked)
        }
        if let changes = fleetConfig.refresh(after: .unknown) { observers.fleetChanged(changes) }
        rights.refresh(after: .unknown)
        observers.changed(advance(to: notice.feedEnd, touching: .unknown))
    }

    /// Call this when the database or the lease is lost, so that no read returns stale cached data.
    package func dropCaches() { caches.invalidateAll() }

    /// Queues the removal of corrupt rows, which are then fetched from peers again.
    package func quarantine(_ corruptItems: Set<CorruptItem>) {
        if corruptItems.isEmpty { return }
        statistics.countCorruption()
        queue.submit(.quarantine(corruptItems))
    }
}
