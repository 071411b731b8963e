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
/// is called, and the process is to end and come up again through recovery.
package final class Store: Sendable {
    private struct Waiting {
        var jobs: [Job] = []
        var isBusy = false
        var (isClosed, isEnded) = (false, false)
        var failure: StoreError?
        /// Writes of apps are refused; what peers send is taken.
        var isLeaving = false
        var idle: [@Sendable () -> Void] = []
        var observers = Observers()
    }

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
    private let waiting = Mutex(Waiting())
    let machine: (any MachineMemory)?
    let present: Mutex<Present>
    let feedEnd: Mutex<FeedPosition>
    let caches: ReadCaches
    let certificateCache: CertificateDirectory.Cache
    let recovery = Mutex<(any RecoveryStatus)?>(nil)
    let revocationPlans = Revocations.Plans()
    /// Erasures and the progress of retention.
    package let purging: PurgeState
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
    package init(
        records: any RecordStore, notes: any NoteStore, identity: DataDirectory.Identity,
        lock: DataDirectory.Lock?, seal: StorageSeal? = nil,
        random: @escaping @Sendable (Int) -> [UInt8] = Sodium.random,
        wallMilliseconds: @escaping @Sendable () -> UInt64,
        machine: (any MachineMemory)? = nil, memory: StoredStart? = nil,
        lineageLives: Int = RuleLimits.lineageLives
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
            present = Mutex(
                Present(
                    lease.start, revoked: Set(revocations.map(\.node) + retired),
                    tickets: Set(revocations.flatMap(\.serials))))
            purging = try records.read { try PurgeState($0, root: identity.root) }
            feedEnd = Mutex(lease.feed)
            let ticket = identity.certificate.ticket
            caches = ReadCaches(site: ticket.site, appSite: ticket.appSite)
            certificateCache = CertificateDirectory.Cache(own: identity.certificate)
        } catch {
            throw StoreError(error)
        }
        do { try fleet.load() } catch { throw StoreError(error) }
        leaveMark()
        records.news.listen { [weak self, own = lease.number] notice in
            if notice.lease != own { self?.hear(notice) }
        }
        do {
            try records.keep(identity.certificate)
            try directory.reloadOwn()
        } catch {
            // The certificate lies in its own file too; the copy is for peers.
            guard StoreError(error) == .diskFull else { throw StoreError(error) }
            statistics.isDiskFull.store(true, ordering: .relaxed)
        }
    }

    /// Sets who hears of the store; call before the first job.
    package func observe(_ observers: Observers) { waiting.withLock { $0.observers = observers } }

    var observers: Observers { waiting.withLock { $0.observers } }

    /// This server's site.
    package var site: String { identity.certificate.ticket.site }
    /// The site of this server's applications. Partitions share that of the centre.
    package var appSite: String { identity.certificate.ticket.appSite }

    /// Cached responses to list requests.
    package var lists: ListCache { caches.lists }

    /// The threads on which tasks read.
    package var readers: Readers { records.readers }

    /// The number by which neighbours know this process.
    package var incarnation: Incarnation { lease.start.incarnation }

    /// What this process remembers of its beginning, as a machine that is put back does.
    package var memory: StoredStart {
        StoredStart(
            node: author.node, life: author.life, incarnation: incarnation, epoch: epoch,
            position: lastPosition,
            written: present.withLock { $0.written })
    }

    /// The last position of the change feed.
    package var lastPosition: FeedPosition { feedEnd.withLock { $0 } }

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
        guard let repairs else { return submit(.write(request, done)) }
        repairs.write(request, done: done)
    }

    /// The disk error that stopped the store, if any.
    package var failure: StoreError? { waiting.withLock { $0.failure } }

    /// Why every write would be refused now, if so.
    package var writeRefusal: StoreError? {
        waiting.withLock { $0.isClosed ? .closed : $0.isLeaving ? .leaving : nil }
            ?? availability.error
    }

    /// Takes no writes of apps from now on, or takes them again. What was accepted before is done.
    package func refuseWrites(_ isLeaving: Bool) {
        waiting.withLock { $0.isLeaving = isLeaving }
        // One that was lost meanwhile could not be written again.
        if !isLeaving { bringBackRevocations() }
    }

    /// Verifies and stores what a peer sent.
    package func ingest(_ messages: [CommitsMessage]) async throws(StoreError) -> [IngestOutcome] {
        let result = await withCheckedContinuation { continuation in
            submit(.ingest(messages) { continuation.resume(returning: $0) })
        }
        return try result.get()
    }

    /// Verifies and stores what a peer sent; answers on the store's queue.
    package func ingest(
        _ messages: [CommitsMessage],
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

    func submit(_ job: Job) {
        if let error = availability.error { return job.fail(error) }
        enum Verdict { case start, queued, refused(StoreError) }
        let verdict: Verdict = waiting.withLock { waiting in
            if waiting.isClosed { return .refused(.closed) }
            if waiting.isLeaving, case .write = job { return .refused(.leaving) }
            guard waiting.jobs.count < StoreLimits.jobsWaiting else { return .refused(.busy) }
            waiting.jobs.append(job)
            if waiting.isBusy { return .queued }
            waiting.isBusy = true
            return .start
        }
        switch verdict {
        case .start: performNext()
        case .queued: break
        case .refused(let error):
            statistics.refusedJobs.add(1, ordering: .relaxed)
            job.fail(error)
        }
    }

    private func performNext() {
        enum Next { case jobs([Job]), failed([Job]), idle([@Sendable () -> Void]) }
        let next: Next = waiting.withLock { waiting in
            if waiting.failure != nil {
                defer { waiting.jobs = [] }
                // After an error of the disk what waited is refused, whatever the disk says now.
                if !waiting.jobs.isEmpty { return .failed(waiting.jobs) }
            }
            let taken = Array(waiting.jobs.prefix(StoreLimits.jobsPerTransaction))
            waiting.jobs.removeFirst(taken.count)
            if !taken.isEmpty { return .jobs(taken) }
            waiting.isBusy = false
            defer { waiting.idle = [] }
            return .idle(waiting.idle)
        }
        switch next {
        case .jobs(let jobs): perform(jobs)
        case .failed(let jobs):
            for job in jobs { job.fail(.closed) }
            performNext()
        case .idle(let callbacks): for callback in callbacks { callback() }
        }
    }

    private func perform(_ jobs: [Job]) {
        let input = nextInput()
        var context = RuleContext(
            root: identity.root, key: identity.nodeKey,
            certificates: directory.own, lineageLives: lineageLives, fleet: fleet.state)
        context.erasures = purging.erasures
        let transaction = RecordTransaction(jobs.flatMap(\.rules), context, input: input)
        records.perform(transaction, under: lease) { result in
            switch result {
            case .success(let committed): self.conclude(jobs, committed)
            case .failure(let error):
                let observers = self.stopUnlessTransient(error)
                for job in jobs { job.fail(error) }
                observers?.failed(error)
            }
            self.performNext()
        }
    }

    static func number(_ bytes: [UInt8]) -> UInt64 {
        var reader = WireReader(bytes)
        return (try? reader.u64()) ?? 0
    }

    private func conclude(_ jobs: [Job], _ committed: Committed) {
        let conclusion = committed.conclusion
        let observers = observers
        statistics.note(conclusion.counts)
        statistics.isDiskFull.store(
            statistics.isOutOfSpace.load(ordering: .relaxed), ordering: .relaxed)
        present.withLock {
            $0.begin(conclusion.life)
            $0.count(conclusion.committed)
            $0.epoch = conclusion.epoch ?? $0.epoch
            $0.stamp = conclusion.stamp
            $0.revoke(conclusion.revoked)
        }
        let news = advance(to: committed.feed, touching: conclusion.touched)
        // Before anybody is answered: no later process may go on without what is acknowledged.
        if committed.hasChanged { leaveMark() }
        caches.invalidate(conclusion.touched, policies: conclusion.touchesPolicies)
        let noted = Result { try purging.note(conclusion, in: records) }
        let hasFleetChanges = fleet.refresh(after: conclusion.touched)
        var answers = conclusion.answers[...]
        // Whoever is answered may ask at once who else holds what was written.
        if !conclusion.committed.isEmpty { observers.committed(conclusion.committed) }
        for job in jobs { job.answer(&answers) }
        if !conclusion.revoked.isEmpty { observers.revoked(conclusion.revoked) }
        if hasFleetChanges { observers.fleetChanged(fleet.state) }
        if conclusion.counts.damaged > 0 { observers.damaged() }
        if conclusion.hasLostRevocations { bringBackRevocations() }
        if committed.hasChanged { observers.changed(news) }
        quarantine(committed.damage)
        if conclusion.wantsTrim { submit(.trim) }
        // The jobs are answered: what fails from here on is nobody's answer.
        do {
            try noted.get()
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
        return waiting.withLock {
            $0.isClosed = true
            $0.failure = $0.failure ?? failure
            return $0.observers
        }
    }

    /// Waits until every job so far is answered and whoever observes has heard of it.
    package func settle() {
        let done = DispatchSemaphore(value: 0)
        let isIdle = waiting.withLock { waiting in
            if waiting.isBusy { waiting.idle.append { done.signal() } }
            return !waiting.isBusy
        }
        if !isIdle { done.wait() }
    }

    /// Finishes what waits, and checkpoints.
    package func close() {
        let isFirst = waiting.withLock { waiting in
            defer { (waiting.isClosed, waiting.isEnded) = (true, true) }
            return !waiting.isEnded
        }
        guard isFirst else { return }
        settle()
        records.close()
        notes.close()
        machine?.leave()
    }
}
