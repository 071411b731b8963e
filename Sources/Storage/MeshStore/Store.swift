// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
package import MeshCore
package import MeshCrypto
// A store acts for one identity, so its users need that module too.
@_exported public import MeshIdentity
package import MeshReplication
package import MeshRules
internal import MeshTrust
internal import Synchronization

/// The records of one node: jobs come in, are judged by the rules in one transaction after the
/// other, and are answered once the transaction is durable.
///
/// Jobs that wait together share one transaction, one signature for each scope and one sync to
/// disk. After an error of the disk nothing more is acknowledged: what waits is refused, `failed`
/// is called, and only a new process may write again, after recovery.
package final class Store: Sendable {
    /// The directory's lock, held as long as the store lives.
    private let lock: DataDirectory.Lock?
    let random: @Sendable (Int) -> [UInt8]
    let wall: @Sendable () -> UInt64
    let records: any RecordStore
    /// The records, if they are in a database server.
    package let leased: (any LeasedStore)?
    /// What is kept beside the records.
    package let notes: any NoteStore
    /// Keys that are kept for other servers.
    package let deposits: Deposits
    /// The seal of this server's records; nil where they lie as they are.
    package let seal: StorageSeal?
    /// This node's identity.
    package let identity: DataDirectory.Identity
    private let lineageLives: Int
    private let lease: WriterLease
    private let queue = Mutex(WriterQueue())
    private let listeners = Mutex(Observers())
    private let hasEnded = Atomic<Bool>(false)
    let machine: (any MachineMemory)?
    let present: Mutex<ProcessState>
    let feedEnd: Mutex<FeedTail>
    let caches: ReadCaches = ReadCaches()
    let revoked: RevokedSet
    let certificateCache: CertificateDirectory.Cache
    let recovery = Mutex<(any RecoveryStatus)?>(nil)
    let accessState = Mutex(AccessScopes.State())
    let revocationPlans = Revocations.Plans()
    /// Erasures and the progress of retention.
    package let purging: PurgeState
    let permanentSet: Mutex<PermanentSet> = Mutex(PermanentSet())
    let rightsDirectory: Mutex<RightsDirectory>
    let fleetCache = FleetChanges.Cache()
    /// Counters for metrics.
    package let statistics = StoreStatistics()

    /// Opens the store of a joined node, wherever its records are kept.
    ///
    /// - Parameters:
    ///   - random: bytes by chance, as many as asked for.
    ///   - wallMilliseconds: the wall clock, for stamps.
    ///   - machine: where a process leaves its mark for the next one; nil if nowhere.
    ///   - memory: see `StartDecision`.
    ///   - seal: under which records lie in their rows; nil for none.
    ///   - suspension: the error for every job, if the records were opened read-only.
    package init(
        records: any RecordStore, notes: any NoteStore, identity: DataDirectory.Identity,
        lock: DataDirectory.Lock?, seal: StorageSeal? = nil,
        random: @escaping @Sendable (Int) -> [UInt8] = Sodium.random,
        wallMilliseconds: @escaping @Sendable () -> UInt64,
        machine: (any MachineMemory)? = nil, memory: StoredStart? = nil,
        lineageLives: Int = RuleLimits.lineageLives, suspension: StoreError? = nil
    ) throws(StoreError) {
        self.lineageLives = lineageLives
        do {
            let chance = random(24)
            let now = wallMilliseconds()
            let node = identity.certificate.node
            let mark = machine?.read()
            lease = try records.lease { stored in
                StartDecision(
                    stored, mark: mark, node: node, random: chance, wall: now, memory: memory)
            }
            self.machine = machine
            self.records = records
            leased = records as? any LeasedStore
            self.notes = notes
            deposits = Deposits(notes, seal)
            self.seal = seal
            self.identity = identity
            self.lock = lock
            self.random = random
            wall = wallMilliseconds
            let (revocations, retired) = try records.read {
                (try $0.revocations(), try $0.retired())
            }
            var state = ProcessState(lease.start)
            if let mark { state.wasRolledBack = mark.position > lease.feed }
            present = Mutex(state)
            revoked = RevokedSet(revocations, retired: retired)
            purging = try records.read { try PurgeState($0, root: identity.root) }
            feedEnd = Mutex(FeedTail(at: lease.feed))
            rightsDirectory = Mutex(
                RightsDirectory(own: node, site: identity.certificate.ticket.site))
            certificateCache = CertificateDirectory.Cache(own: identity.certificate)
        } catch {
            throw StoreError(error)
        }
        do {
            try fleet.load()
            try permanent.loadStored()
            try retries.loadHistoryGaps()
        } catch { throw StoreError(error) }
        leaveMark()
        records.notifier.listen { [weak self, own = lease.number] notice in
            if notice.lease != own { self?.hear(notice) }
        }
        suspend(with: suspension)
        statistics.isDiskFull.store(suspension == .diskFull, ordering: .relaxed)
        do {
            if suspension == nil { try records.keep(identity.certificate) }
            try certificates.reloadOwn()
        } catch {
            // The certificate lies in its own file too; the copy is for peers.
            guard StoreError(error) == .diskFull else { throw StoreError(error) }
            statistics.isDiskFull.store(true, ordering: .relaxed)
        }
    }

    /// Sets who hears of the store; call before the first job.
    package func observe(_ observers: Observers) { listeners.withLock { $0 = observers } }

    var observers: Observers { listeners.withLock { $0 } }

    /// This server's site.
    package var site: String { identity.certificate.ticket.site }
    /// The site of this server's applications. Partitions share that of the centre.
    package var appSite: String { identity.certificate.ticket.appSite }

    /// The threads on which tasks read.
    package var readers: Readers { records.readers }

    /// The number by which neighbours know this process.
    package var incarnation: Incarnation { lease.start.incarnation }

    /// The state of this process, as a snapshot of its virtual machine would retain it.
    package var memory: StoredStart {
        StoredStart(
            node: author.node, life: author.life, incarnation: incarnation, epoch: epoch,
            position: lastPosition,
            written: present.withLock { $0.written })
    }

    /// The last position of the change feed.
    package var lastPosition: FeedPosition { feedEnd.withLock { $0.position } }

    // MARK: Parts

    /// The verified certificates of all known nodes.
    package var certificates: CertificateDirectory { CertificateDirectory(store: self) }
    /// The revocations of nodes and tickets.
    package var revocations: Revocations { Revocations(store: self) }
    /// The namespace policies.
    package var policies: PolicyCatalog { PolicyCatalog(store: self) }
    /// The signed changes of groups and seeds.
    package var fleet: FleetChanges { FleetChanges(store: self) }
    /// The token revocations, policies, erasures and fleet changes that outlive their logs.
    package var permanent: PermanentRecords { PermanentRecords(store: self) }
    /// What this node remembers about its peers across restarts.
    package var peers: PeerNotes { PeerNotes(notes: notes) { self.milliseconds } }
    /// How far the centre has confirmed this site's logs.
    package var deliveries: DeliveryNotes { DeliveryNotes(notes: notes) }
    /// Who can hold counter rights, and whose rights are released.
    package var rights: RightsRegistry { RightsRegistry(store: self) }
    /// Queries about the stored logs.
    package var logs: LogReader { LogReader(source: self, mesh: identity.root.meshID) }
    /// The commits that peers request.
    package var streams: CommitStreams { CommitStreams(store: self) }
    /// Feed cursors that other servers of the site can resume.
    package var bookmarks: FeedBookmarks { FeedBookmarks(store: self) }
    /// The blocking steps of retention and erasure.
    package var purges: PurgeJobs { PurgeJobs(store: self) }
    /// Refuses what needs a complete scope while that scope is repaired.
    package var repairs: RepairGate { RepairGate(store: self) }
    /// Fences, and the corrections of retries that have to wait.
    package var retries: RetryState { RetryState(store: self) }
    /// Verifies the stored records in the background.
    package var scrubber: Scrubber { Scrubber(store: self) }

    // MARK: Jobs

    /// Writes for an app; returns when the writes are durable here.
    package func write(_ request: WriteRequest) async throws(StoreError) -> [Receipt] {
        let result = await withCheckedContinuation { continuation in
            write(request) { continuation.resume(returning: $0) }
        }
        return try result.get()
    }

    /// Writes for an app; answers on the store's queue when the writes are durable here.
    package func write(
        _ request: WriteRequest, done: @escaping @Sendable (Result<[Receipt], StoreError>) -> Void
    ) {
        repairs.write(request, done: done)
    }

    /// The disk error that stopped the store, if any.
    package var failure: StoreError? { queue.withLock { $0.failure } }

    /// Why every write would be refused now, if so.
    package var writeRefusal: StoreError? {
        queue.withLock { $0.writeRefusal } ?? availability.error
    }

    /// Why every job is refused while the disk is stalled or read-only.
    package var suspension: StoreError? { queue.withLock { $0.suspension } }

    /// Fails every job with `error` from now on, including the waiting ones; nil ends that.
    ///
    /// The jobs of the current transaction are failed too, although it may yet commit.
    package func suspend(with error: StoreError?) {
        let abandoned: [StoreJob] = queue.withLock { $0.suspend(error) }
        if let error { for job in abandoned { job.fail(error) } }
    }

    /// Takes no writes of apps from now on, or takes them again. What was accepted before is done.
    package func refuseWrites(_ isLeaving: Bool) {
        queue.withLock { $0.isLeaving = isLeaving }
        // One that was lost meanwhile could not be written again.
        if !isLeaving { attempt("republish revocations", revocations.republishMissing) }
    }

    /// Verifies and stores what a peer sent.
    package func ingest(_ messages: [CommitsMessage]) async throws(StoreError) -> [IngestOutcome] {
        let result = await withCheckedContinuation { continuation in
            submit(
                .ingest(messages.map { ReceivedCommits($0) }) { continuation.resume(returning: $0) }
            )
        }
        return try result.get()
    }

    /// Verifies and stores what a peer sent; answers on the store's queue.
    package func ingest(
        _ messages: [ReceivedCommits],
        done: @escaping @Sendable (Result<[IngestOutcome], StoreError>) -> Void
    ) {
        submit(.ingest(messages, done))
    }

    /// Gives a neighbour some of what this server may take from a counter, if anything is left.
    package func transfer(_ wish: RightsWish, done: @escaping @Sendable () -> Void) {
        submit(.transfer(wish, done))
    }

    /// Has live records written anew in this server's name that nobody can prove any more.
    ///
    /// - Parameter sites: of which a server is away that may know more.
    package func rewriteUnproven(exceptOf sites: Set<String> = []) {
        submit(.rewriteUnproven(exceptOf: sites))
    }

    /// Has what was found rotten taken out, and fetched again.
    package func quarantine(_ damage: Set<Damage>) {
        if damage.isEmpty { return }
        statistics.noteDamage()
        submit(.damaged(damage))
    }

    func submit(_ job: StoreJob) {
        if let error = availability.error { return job.fail(error) }
        switch queue.withLock({ $0.admit(job) }) {
        case .start: performNext()
        case .queued: break
        case .refused(let error):
            statistics.refusedJobs.add(1, ordering: .relaxed)
            job.fail(error)
        }
    }

    private func performNext() {
        switch queue.withLock({ $0.next() }) {
        case .perform(let jobs): perform(jobs)
        case .fail(let jobs):
            for job in jobs { job.fail(.closed) }
            performNext()
        case .idle(let callbacks): for callback in callbacks { callback() }
        }
    }

    private func perform(_ jobs: [StoreJob]) {
        let input = nextInput()
        var context = RuleContext(
            root: identity.root, key: identity.nodeKey, certificates: certificates.own,
            lineageLives: lineageLives, fleet: fleet.state, seal: seal)
        purging.constrain(&context)
        let transaction = RecordTransaction(jobs.flatMap(\.rules), context, input: input)
        caches.counts.beginTransaction()
        records.perform(transaction, under: lease) { result in
            self.caches.counts.endTransaction(result)
            let unanswered: [StoreJob] = self.queue.withLock { $0.takeRunning() }
            switch result {
            case .success(let committed): self.conclude(unanswered, committed)
            case .failure(let error):
                let observers = self.stopUnlessTransient(error)
                for job in unanswered { job.fail(error) }
                observers?.failed(error)
            }
            self.performNext()
        }
    }

    private func conclude(_ jobs: [StoreJob], _ committed: Committed) {
        let conclusion = committed.conclusion
        let observers = observers
        statistics.note(conclusion.counts)
        statistics.isDiskFull.store(
            statistics.isOutOfSpace.load(ordering: .relaxed), ordering: .relaxed)
        present.withLock { $0.adopt(conclusion) }
        revoked.insert(conclusion.revoked)
        // A reader that sees the new position must not find an older record in a cache.
        caches.invalidate(conclusion.touched, policies: conclusion.touchesPolicies)
        let news = advance(to: committed.feed, touching: conclusion.touched)
        // Before anybody is answered: no later process may go on without what is acknowledged.
        if committed.hasChanged { leaveMark() }
        // This comes first, because `permanent` schedules a check that uses `fleet.storedCount`.
        let fleetChanges: FleetState? = fleet.refresh(after: conclusion.touched)
        rights.refresh(after: conclusion.touched)
        let noted = Result { try permanent.note(conclusion) }
        let purged = Result { try purging.note(conclusion, in: records) }
        var answers = conclusion.answers[...]
        observers.answering {
            // Whoever is answered may ask at once who else holds what was written.
            if !conclusion.committed.isEmpty { observers.committed(conclusion.committed) }
            for job in jobs { job.answer(&answers) }
        }
        if !conclusion.revoked.isEmpty { observers.revoked(conclusion.revoked) }
        if let fleetChanges { observers.fleetChanged(fleetChanges) }
        if conclusion.counts.damaged > 0 { observers.damaged() }
        if conclusion.hasLostRevocations {
            attempt("republish revocations", revocations.republishMissing)
        }
        if committed.hasChanged { observers.changed(news) }
        quarantine(committed.damage)
        if conclusion.wantsTrim { submit(.trim) }
        // The jobs are answered: what fails from here on is nobody's answer.
        do {
            try noted.flatMap { _ in purged }.get()
            try records.catchUp()
        } catch {
            let error = StoreError(error)
            stopUnlessTransient(error)?.failed(error)
        }
    }

    /// - Returns: whom to tell that the disk failed; nil where the failure is transient.
    private func stopUnlessTransient(_ failure: StoreError) -> Observers? {
        if failure == .diskFull { statistics.isDiskFull.store(true, ordering: .relaxed) }
        if failure.isTransient { return nil }
        queue.withLock { $0.stop(after: failure) }
        return observers
    }

    /// Waits until every job so far is answered and whoever observes has heard of it.
    package func settle() {
        let done = DispatchSemaphore(value: 0)
        if queue.withLock({ $0.notifyWhenIdle { done.signal() } }) { done.wait() }
    }

    /// Finishes what waits, and checkpoints.
    package func close() {
        if hasEnded.exchange(true, ordering: .relaxed) { return }
        queue.withLock { $0.isClosed = true }
        settle()
        records.close()
        notes.close()
        machine?.leave()
    }
}
