// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// The rules for writing and replicating records, as a state machine that runs a batch of jobs.
///
/// A store reads what `begin` asks for, passes it to `resume`, and follows each `TransactionStep`,
/// all in one database transaction. The rules read no database, clock or random source, so all
/// stores behave alike. A job that is refused writes no record.
///
/// Each node appends signed commits to its own log in each scope. Records carry version vectors,
/// and one is *live* until another supersedes it. Whenever the node could reuse a sequence number,
/// as after a restore, it begins a new *writer generation* with new logs.
///
/// This type only dispatches. `RequestWriter` applies a client's request and `CommitIngester` a
/// peer's message. They read and change the `Workspace`, and leave `FollowUps` for later phases.
package struct RecordTransaction: Sendable {
    /// The work that waits for the next reads. Phases run in this order, and only if needed.
    private indirect enum Phase {
        case runningJobs
        /// Handles records whose signed commit is corrupt and cannot be fetched from any peer. As a
        /// last resort, this node writes the records again in its own log.
        case rewritingUnsigned(UnsignedRecordRewrite)
        /// Drops the oldest superseded records.
        case trimming(HistoryTrim)
        /// Reconstructs this node's own corrupt commits exactly, as soon as they are found.
        case rebuildingCommits(CommitRebuilder)
        /// Removes the invalid records of revoked nodes.
        case revoking(RevocationCleanup)
        /// Revives records whose successors were removed, and performs the queued rewrites.
        case revivingSuperseded(Restoration)
        /// Corrects requests that a client's retry has caused two servers to apply.
        case reconcilingRetries
        case removingLogs(EmptyLogRemoval)
        /// Archives our records that, because of a fork, a peer overwrote without having seen them.
        case archivingForkLosses
        /// Lists the records that became live behind a frontier, for the change feed.
        case listingRestored
    }

    /// A `RecordJob`, which documents the cases, with the records of a peer's message decoded.
    private enum DecodedJob {
        case write([RequestPart])
        case ingest(ReceivedCommits, [[Record]])
        case malformedMessage
        case transfer(RightsRequest)
        case rebalanceRights([KeyName])
        case quarantine(Quarantine)
        case applyRootChange([Revocation], retired: Set<NodeID>)
        case trim
        case rewriteUnsigned(absentSites: Set<String>)
        case purge(PurgeJob)
        case fence(RequestFence)

        init(_ job: RecordJob) {
            switch job {
            case .write(let request): self = .write(request.parts)
            case .transfer(let request): self = .transfer(request)
            case .rebalanceRights(let counters): self = .rebalanceRights(counters)
            case .quarantine(let corruption): self = .quarantine(Quarantine(corruption))
            case .applyRootChange(let nodes, let revocations):
                self = .applyRootChange(revocations, retired: nodes)
            case .trim: self = .trim
            case .fence(let fence): self = .fence(fence)
            case .purge(let job): self = .purge(job)
            case .rewriteUnsigned(let sites): self = .rewriteUnsigned(absentSites: sites)
            case .ingest(let received):
                let records: [[Record]]? = try? received.message.commits.map { commit in
                    try commit.records.map { try Record(decoding: $0) }
                }
                self = records.map { .ingest(received, $0) } ?? .malformedMessage
            }
        }
    }

    package let input: RuleInput
    private let context: RuleContext
    private let jobs: [DecodedJob]
    private var phase: Phase = .runningJobs
    private var work: Workspace = Workspace()
    private var writer: LogWriter
    private var followUps: FollowUps
    private var result: TransactionResult

    /// Prepares jobs that run together, in order.
    package init(_ jobs: [RecordJob], _ context: RuleContext, input: RuleInput) {
        self.context = context
        self.input = input
        self.jobs = jobs.map(DecodedJob.init)
        writer = LogWriter(context, input: input)
        result = TransactionResult(generation: input.generation, lastTimestamp: input.lastTimestamp)
        // A retry can make two servers count one increment. Cancelling the duplicate is deferred
        // while the scope may be missing records. Resume the cancellations that can now proceed.
        result.deferredDuplicates = input.deferredDuplicates
        followUps = FollowUps(
            retries: result.deferredDuplicates.takeCancellable(given: input.missingRecords))
        work.cache = input.cache
    }

    package func begin() -> ReadSet {
        var reads = ReadSet()
        var requests: [[RequestPart]] = []
        for job in jobs {
            switch job {
            case .write(let request):
                requests.append(request)
                RequestWriter.addReads(of: request, at: context.node, to: &reads)
            case .ingest(let received, let records):
                CommitIngester.addReads(
                    of: received.message, records: records, context: context, to: &reads)
            case .transfer(let request):
                RightsTransfer.addReads(of: request, at: context.node, to: &reads)
            case .rebalanceRights(let counters):
                for counter in counters {
                    RightsTransfer.addReads(of: counter, at: context.node, to: &reads)
                }
            case .quarantine(let job): job.add(to: &reads)
            case .trim: reads.undoBucketUsage = true
            case .rewriteUnsigned: reads.unsignedRecordsMax = UnsignedRecordRewrite.batchSize
            case .purge(let job): job.addReads(to: &reads)
            case .fence(let fence): FenceTable.addReads(of: fence, to: &reads)
            case .applyRootChange, .malformedMessage: break
            }
        }
        TransactionBudget.addKeys(of: requests, to: &reads)
        return reads
    }

    package mutating func resume(_ loaded: ReadResults) -> TransactionStep {
        work.load(loaded)
        switch phase {
        case .runningJobs:
            changeGenerationIfUnsafe()
            // Lost writes may have used serial numbers (as on sales receipts), so start new series.
            if input.wasRolledBack { SeriesAllocator.endAllSeries(in: &work) }
            runJobs()
            return beginRequestedMaintenance()
        case .rewritingUnsigned(let job):
            for rewrite in job.finish(in: &work, context) { followUps.add(rewrite) }
            return beginRebuildingCommits()
        case .trimming(var job):
            if let reads = job.resume(in: &work) { return wait(.trimming(job), reads) }
            for log in job.trimmedLogs { followUps.removeIfEmpty(log) }
            return beginRebuildingCommits()
        case .rebuildingCommits(var job):
            if let reads = job.resume(in: &work) { return wait(.rebuildingCommits(job), reads) }
            return beginRevoking()
        case .revoking(var job):
            if let reads = job.resume(context, in: &work) { return wait(.revoking(job), reads) }
            followUps.queueRestoration(job)
            return beginReviving()
        case .revivingSuperseded(var job):
            if let reads = job.resume(in: &work) { return wait(.revivingSuperseded(job), reads) }
            let rewriter = RecordRewriter(erasures: context.erasures)
            for rewrite in followUps.takeRewrites() {
                rewriter.write(rewrite, with: &writer, in: &work, followUps: &followUps)
            }
            return finish()
        case .reconcilingRetries, .archivingForkLosses: return finish()
        case .listingRestored:
            work.saveRestored(at: input.wallMilliseconds)
            return finish()
        case .removingLogs(let job):
            job.finish(in: &work, writer: writer.author.current)
            return finish()
        }
    }

    // MARK: Jobs

    /// Starts new logs if appending to the current logs could reuse a sequence number. That can
    /// happen if the stored end of a log is corrupt, or if the clock has jumped.
    private mutating func changeGenerationIfUnsafe() {
        if Quarantine(work.corruption).includesLogHead(of: writer.author.initial) {
            writer.author.ensureNewGeneration(in: &work)
        }
        // A clock jump may mean that the machine was restored from a snapshot. Change feed
        // positions derive from the clock, so positions can repeat only if the feed is ahead of the
        // clock. The epoch then ends as at a restart, which refuses the cursors of lost changes.
        if input.hasClockJumped, writer.author.isInInitialGeneration {
            writer.author.ensureNewGeneration(keepingEpoch: true, in: &work)
            if input.isFeedAhead { writer.author.beginEpoch(keepingEarlier: true, in: &work) }
        }
    }

    /// Runs the jobs in order. Local writes accumulate in unsigned commits, called drafts. The
    /// drafts must be signed before any job that reads this node's commits or may start new logs.
    private mutating func runJobs() {
        let requestWriter = RequestWriter(context, input: input)
        var ingester = CommitIngester(context, input: input)
        var budget = TransactionBudget()
        for job in jobs {
            var jobResult: JobResult = .done
            switch job {
            case .write(let request):
                if jobs.count > 1, let rows = budget.postponement(of: request, in: work) {
                    jobResult = .postponed(rows: rows)
                    break
                }
                do throws(WriteRefusal) {
                    let receipts: [Receipt] = try requestWriter.write(
                        request, with: &writer, in: &work, followUps: &followUps)
                    jobResult = .written(.success(receipts))
                } catch {
                    jobResult = .written(.failure(error))
                }
            case .ingest(let received, let records):
                writer.signDrafts(in: &work)
                let returned: [LogName] = ReturnedLogs.logs(
                    in: received.message, at: context.node, before: work)
                let outcome: IngestOutcome = ingester.ingest(
                    received, records: records, localAuthor: &writer.author, in: &work,
                    followUps: &followUps)
                if revealsRollback(received.message, outcome) {
                    SeriesAllocator.endAllSeries(in: &work)
                }
                if outcome.hasAdvanced { ReturnedLogs.add(returned, to: &work) }
                jobResult = .ingested(outcome)
            case .malformedMessage:
                var outcome = IngestOutcome()
                outcome.refusal = .malformed
                jobResult = .ingested(outcome)
            case .transfer(let request):
                RightsTransfer(context, input: input)
                    .grant(request, with: &writer, in: &work, followUps: &followUps)
            case .rebalanceRights(let counters):
                let transfer = RightsTransfer(context, input: input)
                for counter in counters {
                    transfer.rebalance(counter, with: &writer, in: &work, followUps: &followUps)
                }
            case .quarantine(let job):
                writer.signDrafts(in: &work)
                apply(job)
            case .applyRootChange(let revocations, let retired):
                for revocation in revocations { work.add(revocation) }
                followUps.enforce(revocations, retiring: retired)
            case .purge(let job):
                writer.signDrafts(in: &work)
                // The next cell would count from 1 again, so a peer that still has the removed one
                // could take it for an earlier version.
                if job.removesCell(of: writer.author.current) {
                    writer.author.ensureNewGeneration(keepingEpoch: true, in: &work)
                }
                for log in job.apply(in: &work) { followUps.removeIfEmpty(log) }
            case .fence(let fence):
                jobResult = .fenced(
                    FenceTable.store(fence, missing: input.missingRecords, in: &work))
            case .trim, .rewriteUnsigned: break
            }
            result.jobResults.append(jobResult)
        }
        writer.signDrafts(in: &work)
        result.historyGaps = ingester.counterGaps.gaps
    }

    /// Whether a peer sent us writes of our own that we lacked, although we knew of no data loss.
    private func revealsRollback(_ message: CommitsMessage, _ outcome: IngestOutcome) -> Bool {
        message.author.node == context.node && !input.missingRecords.mayAffect(message.scope)
            && (outcome.isFork || (outcome.hasAdvanced && outcome.stored > 0))
    }

    private mutating func apply(_ job: Quarantine) {
        if job.includesLogHead(of: writer.author.initial) {
            writer.author.ensureNewGeneration(in: &work)
        }
        let outcome: Quarantine.Outcome = job.apply(in: &work, context: context)
        if outcome.invalidatesCursors { writer.author.beginEpoch(in: &work) }
        followUps.queueRebuild(outcome.ownLostCommits)
    }

    // MARK: Later phases

    /// Starts the `rewriteUnsigned` or `trim` job, if any. If both have work to do, only the
    /// rewrite runs, and a later transaction requests the trim again.
    private mutating func beginRequestedMaintenance() -> TransactionStep {
        let isTrimRequested: Bool = jobs.contains { if case .trim = $0 { true } else { false } }
        var absentSites: Set<String> = []
        for case .rewriteUnsigned(let sites) in jobs { absentSites.formUnion(sites) }
        result.needsTrim = HistoryTrim.isDue(in: work, context) && !isTrimRequested
        if let job = UnsignedRecordRewrite(work.unsignedRecords, absentSites: absentSites) {
            return wait(.rewritingUnsigned(job), job.reads)
        }
        if isTrimRequested, let job = HistoryTrim(work.undoBucketUsage, context) {
            return wait(.trimming(job), job.initialReads)
        }
        return beginRebuildingCommits()
    }

    private mutating func beginRebuildingCommits() -> TransactionStep {
        guard let job = followUps.commitRebuilder(context) else { return beginRevoking() }
        return wait(.rebuildingCommits(job), job.initialReads)
    }

    private mutating func beginRevoking() -> TransactionStep {
        if let job = followUps.revocationCleanup() { return wait(.revoking(job), job.initialReads) }
        return followUps.needsRestoration ? beginReviving() : finish()
    }

    private mutating func beginReviving() -> TransactionStep {
        let job: Restoration = followUps.takeRestoration(context)
        return wait(.revivingSuperseded(job), job.initialReads)
    }

    /// Runs the last four phases, and assembles the result. Each phase may wait for reads, after
    /// which this function is called again.
    private mutating func finish() -> TransactionStep {
        writer.signDrafts(in: &work)
        if !followUps.retries.isEmpty {
            if let reads = followUps.retries.nextQuery(work, context) {
                return wait(.reconcilingRetries, reads)
            }
            RetryCorrector(context, input: input).correct(
                followUps.takeRetries(), deferred: &result.deferredDuplicates, with: &writer,
                in: &work, followUps: &followUps)
        }
        if let job = followUps.takeLogRemoval() { return wait(.removingLogs(job), job.reads) }
        if let reads = followUps.forkLosses.resume(context, now: input.wallMilliseconds, in: &work)
        {
            return wait(.archivingForkLosses, reads)
        }
        if let reads = work.readsForRestored { return wait(.listingRestored, reads) }
        for change in work.revisions.changes(at: input.wallMilliseconds) { work.change(change) }
        result.findings = IncidentDetector.saveFindings(&work, input: input)
        result.committed = writer.committed
        result.generation = writer.author.current.generation
        result.lastTimestamp = writer.author.stamp
        result.newFeedEpoch = writer.author.newEpoch
        result.newRevocations = followUps.revocations
        result.hasLostRevocations = followUps.hasLostRevocations
        result.touchesPolicies = followUps.touchesPolicies
        result.touchedKeys = work.touchedKeys
        result.logGrowth = work.logGrowth
        result.counts = work.counts
        result.cache = work.cache
        return .done(work.takeChanges(), result)
    }

    private mutating func wait(_ phase: Phase, _ reads: ReadSet) -> TransactionStep {
        self.phase = phase
        return .more(work.takeChanges(), reads)
    }
}
