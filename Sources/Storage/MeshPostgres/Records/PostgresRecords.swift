// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import MeshCore
package import MeshCrypto
package import MeshReplication
package import MeshRules
package import MeshStore
package import MeshTrust
internal import Synchronization

/// The `RecordStore` on PostgreSQL.
///
/// Only the holder of the `Lease` writes, one transaction at a time. An ordinary transaction takes
/// two round trips: `ReadSetLoader` loads what it reads, and `ChangeWriter` sends its changes with
/// the COMMIT. The cached `WriterState` survives only a transaction that commits.
///
/// While any session holds an old snapshot, PostgreSQL cannot prune row versions, and frequently
/// updated rows become slow. The writer then puts new values in temporary rows, called the
/// *overlay* (`HotRowOverlay`).
package final class PostgresRecords: RecordStore, LeasedStore {
    private struct Writer {
        /// The number of the current `WriterLease`.
        var term: UInt64?
        var state: WriterState?
        var overlayPolicy: OverlayPolicy = OverlayPolicy()
    }

    private struct Outcome {
        let committed: CommittedTransaction
        let state: WriterState
        let revoked: RevokedLogs
        let dirtyLeaves: Set<LogSlot>
    }

    /// Above this, digests are refreshed without waiting for anti-entropy to ask.
    private static let dirtyLeavesMax = 4096

    /// Only the lease holder serves, so every commit passes through this process.
    package let notifier: CommitNotifier = CommitNotifier()
    package let readers = ReaderPool(count: 8)
    let lease: Lease
    let digests = DigestCache()
    private let node: NodeID
    private let trust: TrustDirectory
    private let cipher: StorageCipher?
    private let expectedLease: ObservedLease?
    private let queue = DispatchQueue(label: "mesh.store.writer")
    private let writer = Mutex(Writer())
    private let overlayGate: OverlayGate = OverlayGate()
    /// The revoked logs as of the last commit, cached for readers.
    private let revoked = Mutex(RevokedLogs())

    init(
        _ settings: PostgresSettings, identity: DataDirectory.Identity, cipher: StorageCipher?,
        replacing expectedLease: ObservedLease?
    ) {
        lease = Lease(settings)
        node = identity.certificate.node
        trust = TrustDirectory(root: identity.root, ownCertificate: identity.certificate)
        self.cipher = cipher
        self.expectedLease = expectedLease
    }

    /// Migrates the schema. `acquireLease` then takes the lease at once, whoever holds it.
    package convenience init(
        _ settings: PostgresSettings, identity: DataDirectory.Identity, cipher: StorageCipher?
    ) throws {
        try PostgresFailure.translating {
            try Schema.migrate(ConnectionPool(settings, size: 1), mayCreate: true)
        }
        self.init(settings, identity: identity, cipher: cipher, replacing: nil)
    }

    package var availability: Availability { lease.availability }
    package var failureCount: Int { lease.failureCount }

    package func standbys() throws -> StandbyCount {
        try lease.read { try StandbyHeartbeat.count(expected: lease.settings.standbys, in: $0) }
    }

    package func erasureMarks() throws -> ErasureMarks { try lease.read(MetadataTable.erasures) }

    package func haveStandbysErased() throws -> Bool {
        // The standbys of an encrypted store keep no query index, so they have nothing to erase.
        if cipher != nil { return true }
        return try lease.read { transaction in
            let count: StandbyCount = try StandbyHeartbeat.count(
                expected: lease.settings.standbys, in: transaction)
            return try count.running >= count.expected
                && StandbyHeartbeat.haveAllErased(in: transaction)
        }
    }

    private func session(_ transaction: Transaction) -> Session {
        Session(transaction, trust: trust, cipher: cipher)
    }

    package func acquireLease(
        _ decideStart: @escaping @Sendable (StoredStart?) -> StartDecision
    ) throws -> WriterLease {
        try writer.withLock { writer in
            let (granted, logDigests, dirtyLeaves, revoked) = try PostgresFailure.translating {
                try lease.acquire { transaction in
                    let session = session(transaction)
                    let granted = try Takeover(
                        session: session, node: node, settings: lease.settings, keyID: cipher?.keyID
                    ).run(replacing: expectedLease, decideStart: decideStart)
                    let tables = DigestTables(session: session)
                    let (logDigests, dirtyLeaves) = (tables.logDigests(), tables.dirtyLeaves())
                    let revoked = try trust.revokedLogs(TrustTables(session: session))
                    return (granted, try logDigests.get(), try dirtyLeaves.get(), revoked)
                }
            }
            writer = Writer(term: granted.number)
            self.revoked.withLock { $0 = revoked }
            digests.reset()
            digests.update(logDigests, of: [])  // No scope was refreshed; these are as stored.
            digests.markDirty(dirtyLeaves)
            return granted
        }
    }

    package func perform(
        _ transaction: RecordTransaction, under lease: WriterLease,
        done: @escaping @Sendable (Result<CommittedTransaction, StoreError>) -> Void
    ) {
        queue.async {
            let result = Result { try self.commit(transaction, term: lease.number) }
            if case .success(let committed) = result {
                self.notifier.publish(committed, under: lease)
            }
            done(result.mapError { StoreError($0) })
        }
    }

    private func commit(_ recordTransaction: RecordTransaction, term: UInt64) throws
        -> CommittedTransaction
    {
        try writer.withLock { writer in
            guard writer.term == term else { throw StoreError.leaseLost }
            var state = writer.state.take()
            var attempts = 0
            do {
                let outcome = try lease.write(feedEnd: \Outcome.state.feedEnd.column) {
                    transaction in
                    attempts += 1
                    let isRetry = attempts > 1
                    // A rollback may have undone a revocation that `trust` has already cached.
                    if isRetry { trust.forgetRevocations() }
                    let session = session(transaction)
                    let changes = ChangeWriter(
                        session, state: try state.take() ?? WriterState(loading: session),
                        wallMs: recordTransaction.input.wallMilliseconds,
                        replacesCorruptRows: isRetry)
                    return try run(recordTransaction, changes, in: session)
                }
                writer.state = outcome.state
                writer.overlayPolicy.didCommit(to: outcome.dirtyLeaves.lazy.map(\.log))
                revoked.withLock { $0 = outcome.revoked }
                digests.markDirty(outcome.dirtyLeaves)
                return outcome.committed
            } catch {
                trust.forgetRevocations()
                throw error
            }
        }
    }

    private func run(
        _ recordTransaction: RecordTransaction, _ changes: ChangeWriter, in session: Session
    ) throws -> Outcome {
        var recordTransaction = recordTransaction
        var reads = recordTransaction.begin()
        var corruptItems: Set<CorruptItem> = []
        let start = changes.state.feedEnd
        while true {
            let loaded = try load(reads, state: &changes.state, in: session)
            corruptItems.formUnion(loaded.corruption)
            switch recordTransaction.resume(loaded) {
            case .more(let stepChanges, let nextReads):
                try changes.apply(stepChanges)
                reads = nextReads
            case .done(let stepChanges, var result):
                try changes.apply(stepChanges)
                changes.finish()
                result.counts.recordsRevoked = changes.recordsRevoked
                result.counts.losingCommitsDropped = changes.losingCommitsDropped
                let end = changes.state.feedEnd
                return Outcome(
                    committed: CommittedTransaction(
                        outcome: result, feedEnd: end,
                        hasChanged: end != start || result.newFeedEpoch != nil,
                        corruptItems: corruptItems),
                    state: changes.state,
                    revoked: try trust.revokedLogs(TrustTables(session: session)),
                    dirtyLeaves: changes.dirtyLeaves)
            }
        }
    }

    private func load(
        _ reads: ReadSet, state: inout WriterState, in session: Session
    ) throws -> ReadResults {
        let rows = TrustTables(session: session)
        session.corruptItems = []
        var loaded = try ReadSetLoader(session, liveRecords: state.liveRecords)
            .load(reads, logsByNode: &state.logsByNode)
        let isOverlayActive = state.overlayPrefix != nil
        if isOverlayActive, session.corruptItems.isEmpty { state.liveRecords.remember(loaded.keys) }
        loaded.revokedLogs = try trust.revokedLogs(rows)
        for node in reads.certificates {
            loaded.certificates[node] = try trust.certificates(of: node, rows)
        }
        loaded.undoClassUsage = state.undoLedger.byClass
        if reads.undoBucketUsage { loaded.undoBucketUsage = state.undoLedger.byBucket }
        try PostgresSnapshot(session, revoked: loaded.revokedLogs, digests: digests)
            .addInventories(reads, &loaded)
        loaded.corruption = session.corruptItems
        return loaded
    }

    package func read<T>(_ body: (any RecordSnapshot) throws -> T) throws -> T {
        let revoked = revoked.withLock { $0 }
        return try overlayGate.read { mustReadOverlay in
            try lease.read { transaction in
                let session: Session = session(transaction)
                if !mustReadOverlay { session.overlay = nil }
                return try body(PostgresSnapshot(session, revoked: revoked, digests: digests))
            }
        }
    }

    package func readDigests<T>(_ body: (any RecordIndex) throws -> T) throws -> T {
        if let error = availability.error { throw error }
        return try body(DigestIndex(self))
    }

    package func prepareDigests(ofSites sites: Set<String>) throws {
        let stale: [Scope] = digests.scopes(ofSites: sites).filter(digests.isStale)
        if !stale.isEmpty, availability == .available { try refreshDigests(of: stale) }
    }

    func refreshDigests(of scopes: [Scope]) throws {
        try writer.withLock { _ in
            let logDigests = try lease.write {
                try DigestTables(session: session($0)).refresh(scopes)
            }
            digests.update(logDigests, of: scopes)
        }
    }

    package func runDeferredWork(isContended: Bool) throws {
        if digests.dirtyLeaves > Self.dirtyLeavesMax { try refreshDigests(of: digests.staleScopes) }
    }

    /// Starts or ends the overlay as old snapshots come and go. Call about once a second.
    func adaptToSnapshots() throws {
        guard availability == .available, writer.withLock({ $0.overlayPolicy.isCheckDue }) else {
            return
        }
        // The horizon is the oldest transaction still needed. `check` returns nil for "no change".
        let horizon: Int? = try lease.read {
            try $0.rows(OverlayPolicy.horizonQuery).first?.only.int
        }
        if let isActive: Bool = writer.withLock({ $0.overlayPolicy.check(horizon: horizon) }) {
            try resetOverlay(isActive: isActive)
        }
    }

    /// Merges the overlay into its tables, and restarts it if `isActive`. Calls must not overlap.
    package func resetOverlay(isActive: Bool) throws {
        if isActive { overlayGate.willBeginOverlay() }
        try writer.withLock { writer in
            let prefix: [UInt8]? = try lease.write { (transaction: Transaction) -> [UInt8]? in
                try transaction.overlay.merge()
                return isActive ? transaction.overlay.begin() : nil
            }
            writer.overlayPolicy.didReset(isActive: isActive)
            writer.state?.overlayPrefix = prefix
            if !isActive { writer.state?.liveRecords = LiveRecordCache() }
        }
        if !isActive { overlayGate.didEndOverlay() }
    }

    package func save(_ certificate: Certificate) throws {
        try writer.withLock { _ in
            try lease.write { try trust.save(certificate, TrustTables(session: session($0))) }
        }
    }

    package func close() {
        queue.sync {}
        // If this fails, the next holder merges the overlay.
        if writer.withLock({ $0.overlayPolicy.isActive }) { try? resetOverlay(isActive: false) }
        lease.release()
    }
}
