// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshTrust

/// The rules of records, as a value: jobs and facts come in, changes and answers go out.
///
/// A store asks `begin` what must be known, answers once, and goes on with what each `Step` says,
/// all in one transaction of its own. Nothing here reads a database, a clock or chance, so every
/// store that answers the same does the same. A job that is refused leaves no trace.
package struct RecordTransaction: Sendable {
    /// Who waits for the next facts. After judging, maintenance jobs run in this order.
    private enum Phase {
        case judging
        case rewritingUnproven(UnprovenRewrite)
        case trimming(HistoryTrim)
        case resigning(CommitResigning)
        case cutting(RevocationCut)
        case restoring(Restoration)
        /// Requests may have been applied twice: their versions and attempts are loaded.
        case reconcilingRetries
        case removingLogs(SpentLogRemoval)
    }

    /// A job with what could be read of it before anything was known.
    enum Prepared {
        case write(WriteRequest)
        case ingest(ReceivedCommits, [[Record]])
        case refused(Refusal)
        case transfer(RightsWish)
        case damaged(Set<Damage>)
        case judgeAnew(retired: Set<NodeID>, revocations: [Revocation])
        case trim
        case rewriteUnproven(exceptOf: Set<String>)
        case purge(PurgeJob)
    }

    let context: RuleContext
    package let input: RuleInput
    private let jobs: [Prepared]
    private var phase = Phase.judging
    var work = Workspace()
    var life: Life
    var stamp: HybridTime
    var drafts: [Scope: Draft] = [:]
    var newlyRevoked: [Revocation] = []
    /// Nodes whose enrol keys were retired.
    private var retired: Set<NodeID> = []
    /// Logs of revoked nodes of which it came to be known which commits stand.
    var inventoried: Set<LogName> = []
    /// Ranges whose records are gone, so that what they had superseded may live again.
    var undone: [LogName: ClosedRange<UInt64>] = [:]
    /// Nodes of whose lives it is no longer known what they had inherited, or something else is.
    var disowned: Set<FamilyName> = []
    var rewrites: [Rewrite] = []
    /// Where commits of this node have rotted.
    private var lostCommits: [LogName: Set<UInt64>] = [:]
    /// Lives of this node that began in this transaction and inherit nothing.
    var rescueLives: Set<Life> = []
    /// Logs that were sealed, or lost superseded records, in this transaction.
    var maybeSpent: Set<LogName> = []
    /// Logs that a peer has shown to go on from the very commit with which they end here.
    var continued: Set<LogName> = []
    var retries = RetryRepair()
    var conclusion: Conclusion

    /// Prepares jobs that are done together, in order.
    package init(_ jobs: [RecordJob], _ context: RuleContext, input: RuleInput) {
        self.context = context
        self.input = input
        life = input.life
        stamp = input.stamp
        conclusion = Conclusion(life: input.life, stamp: input.stamp)
        conclusion.deferredClaims = input.deferredClaims
        conclusion.historyGaps = input.historyGaps
        retries = conclusion.deferredClaims.takeDue(despite: input.missing)
        self.jobs = jobs.map { job in
            switch job {
            case .write(let request): return .write(request)
            case .transfer(let wish): return .transfer(wish)
            case .damaged(let damage): return .damaged(damage)
            case .judgeAnew(let nodes, let revocations):
                return .judgeAnew(retired: nodes, revocations: revocations)
            case .trim: return .trim
            case .purge(let job): return .purge(job)
            case .rewriteUnproven(let sites): return .rewriteUnproven(exceptOf: sites)
            case .ingest(let received):
                let records: [[Record]]? = Self.decoded(received.message)
                return records.map { .ingest(received, $0) } ?? .refused(.malformed)
            }
        }
    }

    private static func decoded(_ message: CommitsMessage) -> [[Record]]? {
        try? message.commits.map { commit in
            try commit.records.map { try Record(decoding: $0) }
        }
    }

    /// This node as it writes now.
    var author: Author { Author(node: context.node, life: life) }

    /// This node as it wrote when the transaction began. If the head of one of its logs is
    /// unreadable, writing on could reuse a sequence number.
    private var initialAuthor: Author { Author(node: context.node, life: input.life) }

    /// What must be known to judge the jobs.
    package func begin() -> Needs {
        var needs = Needs()
        for job in jobs {
            switch job {
            case .write(let request): add(request, to: &needs)
            case .ingest(let received, let records): add(received.message, records, to: &needs)
            case .transfer(let wish): add(wish, to: &needs)
            case .damaged(let damage): Quarantine(damage).add(to: &needs)
            case .trim: needs.undoShares = true
            case .rewriteUnproven: needs.unproven = UnprovenRewrite.batchSize
            case .purge(let job): add(job, to: &needs)
            case .judgeAnew, .refused: break
            }
        }
        return needs
    }

    /// Goes on with what the store answered.
    package mutating func resume(_ facts: Facts) -> Step {
        work.absorb(facts)
        switch phase {
        case .judging: return judge()
        case .rewritingUnproven(let job):
            rewrites += job.finish(in: &work, context)
            return beginResigning()
        case .trimming(var job):
            if let needs = job.resume(in: &work, &conclusion) { return wait(.trimming(job), needs) }
            maybeSpent.formUnion(job.trimmedLogs)
            // Other jobs of the transaction may have brought a revocation or something to rewrite.
            return beginResigning()
        case .resigning(var job):
            guard let needs = job.resume(in: &work, &conclusion) else { return beginCutting() }
            return wait(.resigning(job), needs)
        case .cutting(var job):
            if let needs = job.resume(in: &work, &conclusion) { return wait(.cutting(job), needs) }
            for (log, range) in job.removed { undo(log, range) }
            disowned.formUnion(job.disowned)
            return beginRestoring(after: job.truncatedLogs)
        case .restoring(var job):
            if let needs = job.resume(in: &work, &conclusion) {
                return wait(.restoring(job), needs)
            }
            rewrite()
            return finish()
        case .reconcilingRetries: return finish()
        case .removingLogs(let job):
            job.finish(in: &work, &conclusion, writer: author)
            return finish()
        }
    }

    private mutating func judge() -> Step {
        if Quarantine(work.damage).hitsLogHead(of: initialAuthor) { beginLife() }
        if input.hasSkipped, life == input.life {
            life = input.spareLife
            work.change(.life(life))
            // Positions that follow the clock are not given twice, so followers can go on.
            if input.isFeedAhead { beginEpoch() }
        }
        var trims = false
        var absentSites: Set<String> = []
        for job in jobs {
            switch job {
            case .write(let request):
                let answer: Result<[Receipt], WriteRefusal>
                do throws(WriteRefusal) { answer = .success(try write(request)) } catch {
                    answer = .failure(error)
                }
                conclusion.answers.append(.written(answer))
            case .ingest(let received, let records):
                // What a peer sends may end this life: our own commits are closed before it.
                signDrafts()
                conclusion.answers.append(.ingested(ingest(received, records)))
            case .refused(let refusal):
                var outcome = IngestOutcome()
                outcome.refusal = refusal
                conclusion.answers.append(.ingested(outcome))
            case .transfer(let wish):
                transfer(wish)
                conclusion.answers.append(.done)
            case .damaged(let damage):
                signDrafts()
                apply(Quarantine(damage))
                conclusion.answers.append(.done)
            case .judgeAnew(let nodes, let revocations):
                retired.formUnion(nodes)
                for revocation in revocations {
                    work.add(revocation)
                    newlyRevoked.append(revocation)
                }
                conclusion.answers.append(.done)
            case .purge(let job):
                signDrafts()
                apply(job)
                conclusion.answers.append(.done)
            case .trim:
                trims = true
                conclusion.answers.append(.done)
            case .rewriteUnproven(let sites):
                absentSites.formUnion(sites)
                conclusion.answers.append(.done)
            }
        }
        signDrafts()
        conclusion.wantsTrim = HistoryTrim.isDue(in: work) && !trims
        // Either is asked for again where both come together.
        if let job = UnprovenRewrite(work.unproven, absentSites: absentSites) {
            return wait(.rewritingUnproven(job), job.needs)
        }
        if trims, let job = HistoryTrim(work.undoShares) { return wait(.trimming(job), job.needs) }
        return beginResigning()
    }

    private mutating func apply(_ job: Quarantine) {
        if job.hitsLogHead(of: initialAuthor) { beginLife() }
        let outcome = job.apply(in: &work, &conclusion, context: context)
        if outcome.invalidatesCursors { beginEpoch() }
        lostCommits.merge(outcome.ownLostCommits) { $0.union($1) }
    }

    private mutating func beginResigning() -> Step {
        if lostCommits.isEmpty { return beginCutting() }
        let job = CommitResigning(lostCommits, context)
        return wait(.resigning(job), job.needs)
    }

    private mutating func beginCutting() -> Step {
        if let job = RevocationCut(newlyRevoked, retired: retired, inventoried: inventoried) {
            return wait(.cutting(job), job.needs)
        }
        return undone.isEmpty && rewrites.isEmpty ? finish() : beginRestoring(after: [])
    }

    private mutating func beginRestoring(after truncated: Set<LogName>) -> Step {
        let job = Restoration(
            removed: undone, disowned: disowned, truncated: truncated, rewrites: rewrites,
            context: context)
        (undone, disowned) = ([:], [])
        return wait(.restoring(job), job.needs)
    }

    private mutating func wait(_ phase: Phase, _ needs: Needs) -> Step {
        self.phase = phase
        return .more(work.takeChanges(), needs)
    }

    private mutating func finish() -> Step {
        signDrafts()
        if !retries.isIdle {
            if let needs = retries.nextQuery(work, context) {
                return wait(.reconcilingRetries, needs)
            }
            correctRetries()
        }
        if !maybeSpent.isEmpty {
            let job = SpentLogRemoval(candidates: maybeSpent)
            maybeSpent = []
            return wait(.removingLogs(job), job.needs)
        }
        conclusion.revoked = newlyRevoked
        conclusion.life = life
        conclusion.stamp = stamp
        let changes = work.takeChanges()
        conclusion.touched = work.touched
        return .done(changes, conclusion)
    }

    /// The next stamp for a record of this node.
    mutating func nextStamp() -> HybridTime {
        stamp = stamp.next(wall: input.wall)
        return stamp
    }

    /// From now on this node writes in another life.
    ///
    /// Another machine has written in the present one, or this one was put back: then followers of
    /// the feed were told of changes that never were here, at positions that others have now.
    ///
    /// - Parameter forRescue: whether it inherits nothing; then it begins whatever began before.
    mutating func beginLife(forRescue: Bool = false) {
        guard life == input.life || forRescue else { return }
        signDrafts()
        life = life == input.life ? input.spareLife : life.derived
        if forRescue { rescueLives.insert(life) }
        work.change(.life(life))
        beginEpoch()
    }

    /// Whoever follows the feed looks at everything anew.
    mutating func beginEpoch() {
        work.change(.epoch(input.spareEpoch))
        conclusion.epoch = input.spareEpoch
    }
}

extension Life {
    /// Another number that no life has had.
    fileprivate var derived: Life {
        var writer = WireWriter()
        writer.u64(value)
        let bytes = Blake2b.hash(writer.bytes).array
        return Life(drawn: bytes.prefix(8).reduce(0) { $0 << 8 | UInt64($1) })
    }
}
