// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
package import MeshCore
package import MeshReplication
package import MeshRules
internal import MeshTrust
internal import Synchronization

/// The write side of a store. It runs one transaction at a time, with group commit.
///
/// Jobs that wait together share one transaction, one signature for each scope and one sync to
/// disk. Their completion handlers run on the writer's thread once the transaction is durable.
/// After a disk error nothing more is acknowledged: the waiting jobs fail, `StoreObservers.failed`
/// is called, and only a new process may write again, after recovery.
package final class StoreWriter: Sendable {
    package let reader: StoreReader
    let revocationPlans: Revocations.Plans = Revocations.Plans()
    private let queue: WriterQueue
    private let lease: WriterLease
    private let lineageLengthMax: Int

    init(reader: StoreReader, queue: WriterQueue, lease: WriterLease, lineageLengthMax: Int) {
        self.reader = reader
        self.queue = queue
        self.lease = lease
        self.lineageLengthMax = lineageLengthMax
        queue.onFirstJob { [weak self] in self?.performNext() }
    }

    package var revocations: Revocations { Revocations(writer: self) }
    package var purges: PurgeJobs { PurgeJobs(writer: self) }
    package var retries: RetryState { RetryState(writer: self) }

    // MARK: Jobs

    /// Returns when the writes are durable on this server.
    package func write(_ request: WriteRequest) async throws(StoreError) -> [Receipt] {
        let result = await withCheckedContinuation { continuation in
            write(request) { continuation.resume(returning: $0) }
        }
        return try result.get()
    }

    package func write(
        _ request: WriteRequest, done: @escaping @Sendable (Result<[Receipt], StoreError>) -> Void
    ) {
        // After a rebuild, this refuses conditions on keys that peers may not have resent yet.
        reader.repairs.submitIfSafe(request, to: queue, done: done)
    }

    /// Verifies and stores what a peer sent.
    package func ingest(_ messages: [CommitsMessage]) async throws(StoreError) -> [IngestOutcome] {
        let result = await withCheckedContinuation { continuation in
            ingest(messages.map { ReceivedCommits($0) }) { continuation.resume(returning: $0) }
        }
        return try result.get()
    }

    package func ingest(
        _ messages: [ReceivedCommits],
        done: @escaping @Sendable (Result<[IngestOutcome], StoreError>) -> Void
    ) {
        submit(.ingest(messages, done))
    }

    /// Gives the requesting server some of this server's rights, if any are left. Rights are the
    /// part of a bounded counter's value that a server may subtract without asking the others.
    package func transfer(_ request: RightsRequest, done: @escaping @Sendable () -> Void) {
        submit(.transfer(request, done))
    }

    /// Rewrites, as this server's own, the live records whose signed commit is lost or corrupt.
    ///
    /// - Parameter sites: sites to skip, as an unreachable server there may have the commits.
    package func rewriteUnsigned(exceptOf sites: Set<String> = []) {
        submit(.rewriteUnsigned(exceptOf: sites))
    }

    /// Divides this server's rights to these counters among the servers of each counter's site.
    package func rebalanceRights(
        _ counters: [KeyName], done: @escaping @Sendable (Result<Void, StoreError>) -> Void
    ) {
        submit(.rebalanceRights(counters, done))
    }

    /// An operator may let other servers use the counter rights of an absent server. This gives the
    /// rights back when that server returns. The engine retries on failure.
    package func restoreRights(of node: NodeID) {
        let operation: String = "end a release of counter rights"
        reader.attempt(operation) {
            write(try reader.rights.request(endingReleases: [node])) {
                self.reader.report($0, of: operation)
            }
        }
    }

    func submit(_ job: StoreJob) { queue.submit(job) }

    // MARK: Control

    /// The disk error that stopped the writer, if any.
    package var failure: StoreError? { queue.failure }

    /// Whether applications have made small writes lately, so that transactions should be short.
    package var isContended: Bool { queue.isContended }

    /// The rows of bulk that a transaction should take while the writer is contended.
    package var contendedRows: Int { queue.contendedRows }

    /// Counts a small write at a neighbour like a local one, as its client may wait for this disk.
    package func noteNeighbourWrite() { queue.noteSmallWrite() }

    /// Fails every job with `error` from now on, including the waiting ones; nil ends that.
    ///
    /// The jobs of the current transaction are failed too, although it may yet commit.
    package func suspend(with error: StoreError?) { queue.suspend(with: error) }

    /// Starts or stops refusing local writes. Jobs that are already queued still run.
    package func refuseWrites(_ isLeaving: Bool) {
        queue.setLeaving(isLeaving)
        // Revocations whose records were lost could not be rewritten while writes were refused.
        if !isLeaving { reader.attempt("republish revocations", revocations.republishMissing) }
    }

    /// Sets the offset that is subtracted from this host's clock to get the peers' agreed time.
    package func correctClock(by milliseconds: Int64) {
        reader.process.setClockCorrection(milliseconds)
    }

    /// Waits until every job so far is answered and the observers have been notified.
    package func waitUntilIdle() {
        let done = DispatchSemaphore(value: 0)
        if queue.notifyWhenIdle({ done.signal() }) { done.wait() }
    }

    // MARK: Transactions

    private func performNext() {
        switch queue.next() {
        case .perform(let jobs): perform(jobs)
        case .fail(let jobs):
            for job in jobs { job.fail(.closed) }
            performNext()
        case .idle(let callbacks): for callback in callbacks { callback() }
        }
    }

    private func perform(_ jobs: [StoreJob]) {
        // A restored VM has forgotten its latest decrements, and could spend counter rights twice.
        reader.rights.blockIfVMRestored()
        var input = reader.process.beginTransaction(
            after: reader.lastPosition, rights: reader.rights)
        queue.advance(toWallMilliseconds: input.wallMilliseconds)
        input.missingRecords = reader.accessScopes.missingRecords
        input.isNewOrRestored = reader.accessScopes.isNewOrRestored
        var context = RuleContext(
            root: reader.identity.root, key: reader.identity.nodeKey,
            certificates: reader.certificates.own, lineageLengthMax: lineageLengthMax,
            fleet: reader.fleetConfig.state, cipher: reader.cipher)
        context.undoDivisor = reader.limits.undoDivisor
        // Make the transaction refuse records that were erased or purged.
        reader.purging.addRemovals(&context)
        let transaction = RecordTransaction(jobs.flatMap(\.recordJobs), context, input: input)
        reader.caches.counts.beginTransaction()
        reader.records.perform(transaction, under: lease) { result in
            self.reader.caches.counts.endTransaction(result)
            let runningJobs: [StoreJob] = self.queue.takeRunning()
            switch result {
            case .success(let committed): self.didCommit(runningJobs, committed)
            case .failure(let error):
                let observersIfStopped = self.stopUnlessTransient(error)
                for job in runningJobs { job.fail(error) }
                observersIfStopped?.failed(error)
            }
            self.queue.awaitAnticipatedWrite()
            self.performNext()
        }
    }

    private func didCommit(_ jobs: [StoreJob], _ committed: CommittedTransaction) {
        let outcome = committed.outcome
        let observers = reader.observers
        reader.statistics.addTransaction(outcome.counts)
        if let time: Duration = committed.workTime { queue.noteWorkTime(time) }
        // A commit can fit into preallocated space on a full disk, so rely on the last disk probe.
        let isOutOfSpace: Bool = reader.statistics.isOutOfSpace.load(ordering: .relaxed)
        reader.statistics.isDiskFull.store(isOutOfSpace, ordering: .relaxed)
        reader.process.didCommit(outcome)
        // The tokens that a server has delegated end with its revocation.
        if !reader.revoked.insert(outcome.newRevocations).isEmpty {
            reader.caches.invalidateAccess()
        }
        // A reader that sees the new position must not find an older record in a cache.
        reader.caches.invalidate(outcome.touchedKeys, policies: outcome.touchesPolicies)
        let update = reader.advance(to: committed.feedEnd, touching: outcome.touchedKeys)
        // Save the progress before replying, so that the next process can detect a lost write.
        if committed.hasChanged { reader.process.saveWatermark(at: reader.lastPosition) }
        // Refresh the fleet's configuration first. `permanentRecords.didCommit` schedules a check
        // for lost configuration changes, and that check needs to know how many changes there are.
        let fleetChanges: FleetState? = reader.fleetConfig.refresh(after: outcome.touchedKeys)
        reader.rights.refresh(after: outcome.touchedKeys)
        let permanentRecordsUpdate = Result { try reader.permanentRecords.didCommit(outcome) }
        let purgeUpdate = Result { try reader.purging.didCommit(outcome, in: reader.records) }
        var results = outcome.jobResults[...]
        var postponed: [Int: WriterBacklog.Entry] = [:]
        observers.completing {
            // A caller may wait for replicas as soon as it is answered, so the commits go first.
            if !outcome.committed.isEmpty { observers.committed(outcome.committed) }
            for (position, job) in jobs.enumerated() {
                if case .write = job, case .postponed(let rows)? = results.first {
                    postponed[position] = WriterBacklog.Entry(job, rowsAtLeast: rows)
                    results.removeFirst()
                } else if job.isBarrier, !postponed.isEmpty {
                    postponed[position] = WriterBacklog.Entry(job)
                    results.removeFirst(job.recordJobs.count)
                } else {
                    job.complete(&results)
                }
            }
        }
        if !postponed.isEmpty { queue.putBack(postponed) }
        if !outcome.newRevocations.isEmpty { observers.revoked(outcome.newRevocations) }
        if let fleetChanges { observers.fleetChanged(fleetChanges) }
        if outcome.counts.corrupt > 0 { observers.corruptionFound() }
        if outcome.hasLostRevocations {
            reader.attempt("republish revocations", revocations.republishMissing)
        }
        if committed.hasChanged { observers.changed(update) }
        reader.quarantine(committed.corruptItems)
        if outcome.needsTrim { submit(.trim) }
        // The jobs are answered, so only the observers learn of these errors.
        do {
            try permanentRecordsUpdate.flatMap { _ in purgeUpdate }.get()
            if queue.postponesDeferredWork() { return }
            try reader.records.runDeferredWork(isContended: isContended)
        } catch {
            let error = StoreError(error)
            stopUnlessTransient(error)?.failed(error)
        }
    }

    /// - Returns: the observers to notify; nil if the failure is transient.
    private func stopUnlessTransient(_ failure: StoreError) -> StoreObservers? {
        if failure == .diskFull { reader.statistics.isDiskFull.store(true, ordering: .relaxed) }
        if failure.isTransient { return nil }
        queue.close(after: failure)
        return reader.observers
    }
}
