// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// Takes a peer's commits through validation, fork resolution and merging, and advances their log.
///
/// This is the only way in for records of other nodes. A message has commits of one log, which this
/// node knows up to a sequence number, the frontier. There are two kinds of message:
///
/// - A *run* (`advancesLog`) is a contiguous stretch, such as 11 to 20, that moves the frontier.
/// - A *fill* has individual commits behind the frontier, such as one that was corrupt here.
///
/// If the author has signed two commits with the same sequence numbers, they are *rivals* and the
/// log has forked. `ForkResolver` picks the winner.
///
/// A client's retry can make this node and a neighbour both count one increment. Detecting that
/// takes even the neighbour's superseded counter records, which a relaying server may omit.
/// `counterGaps` tracks the omitted ranges until their author resends them.
struct CommitIngester {
    private let ruleContext: RuleContext
    private let validator: CommitValidator
    private let forkEvidence: ForkEvidence
    private let forkResolver: ForkResolver
    private let incidentDetector: IncidentDetector
    private var merger: CommitMerger
    private(set) var counterGaps: GapTracker

    init(_ ruleContext: RuleContext, input: RuleInput) {
        self.ruleContext = ruleContext
        validator = CommitValidator(ruleContext, wallMilliseconds: input.wallMilliseconds)
        forkEvidence = ForkEvidence(mesh: ruleContext.mesh)
        forkResolver = ForkResolver(node: ruleContext.node, mesh: ruleContext.mesh)
        incidentDetector = IncidentDetector(
            node: ruleContext.node, missingRecords: input.missingRecords,
            wallMilliseconds: input.wallMilliseconds)
        merger = CommitMerger(ruleContext, input: input)
        counterGaps = GapTracker(input.historyGaps, isNewOrRestored: input.isNewOrRestored)
    }

    static func addReads(
        of message: CommitsMessage, records: [[Record]], context ruleContext: RuleContext,
        to reads: inout ReadSet
    ) {
        let (scope, node) = (message.scope, message.author.node)
        reads.certificates.insert(node)
        // A revoked author has an *inventory*: a list of those of its commits that remain valid.
        reads.inventories.insert(message.log)
        reads.oldestIdempotencyEntry = true
        reads.logsByNode.insert(NodeLogsID(scope: scope, node: ruleContext.node))
        reads.logsByNode.insert(NodeLogsID(scope: scope, node: node))
        if let name = SystemNamespaces.policyKey(of: scope.namespace) { reads.keys.insert(name) }
        PurgeFilter.addReads(of: message, to: &reads)
        if node == ruleContext.node {
            IncidentDetector.addReads(ofOwn: records, in: scope, to: &reads)
        }
        let forkResolver = ForkResolver(node: ruleContext.node, mesh: ruleContext.mesh)
        var ranges: [ClosedRange<UInt64>] = []
        for (commit, commitRecords) in zip(message.commits, records) {
            ranges.append(commit.header.range)
            if !message.advancesLog || node == ruleContext.node {
                forkResolver.addReads(of: commit, to: &reads)
            }
            for record in commitRecords {
                reads.keys.insert(KeyName(scope: scope, key: record.key))
                // Idempotency entries reveal whether two servers have applied the same request.
                if let request = RequestInfo(record.extensions) {
                    reads.idempotencyEntries.insert(
                        RequestIdentity.neighbourKey(request.id, in: scope))
                    reads.idempotencyEntries.insert(RequestIdentity.localKey(request.id, in: scope))
                }
                for dot in record.context.dots {
                    reads.logsByNode.insert(NodeLogsID(scope: scope, node: dot.author.node))
                }
            }
        }
        // The commits of a fill are checked against the adjacent ones in the hash chain.
        reads.commits[message.log, default: []] +=
            message.advancesLog
            ? ranges : ranges.map { max($0.lowerBound, 2) - 1...$0.upperBound + 1 }
        reads.lastCommits.insert(message.log)
        // Load the stored records in these ranges. They are needed if their commit loses a fork,
        // and they may exist without a commit if that was corrupt.
        reads.records[message.log, default: []] += ranges
    }

    /// Applies a message. A forgery changes nothing. If a commit must wait for a dependency, the
    /// commits before it are applied.
    ///
    /// - Parameters:
    ///   - records: The decoded records of each commit.
    ///   - localAuthor: This node as a writer. Its pending writes must be signed first, because
    ///     the message may force it to switch to new logs (a new writer generation).
    mutating func ingest(
        _ received: ReceivedCommits, records: [[Record]], localAuthor: inout LocalAuthor,
        in work: inout Workspace, followUps: inout FollowUps
    ) -> IngestOutcome {
        let log: LogName = received.message.log
        var outcome = IngestOutcome()
        outcome.previousFrontier = work.head(log).frontier
        do throws(Refusal) {
            try process(
                received, records: records, localAuthor: &localAuthor, in: &work,
                followUps: &followUps,
                outcome: &outcome)
        } catch {
            outcome.refusal = error
        }
        // If a peer knows more of this node's current log than the node itself, then the node has
        // lost its latest writes, or a clone is running. Appending could reuse sequence numbers.
        if log.author == localAuthor.initial,
            outcome.stored > 0 || outcome.hasGap || outcome.isFork || outcome.hasAdvanced
        {
            localAuthor.ensureNewGeneration(in: &work)
        }
        followUps.forkLosses.finish(received.message, at: ruleContext.node, outcome: &outcome)
        let head: LogHead = work.head(log)
        outcome.frontier = head.frontier
        outcome.commit = head.isIntact ? head.id : nil
        if outcome.waitsFor != nil { work.counts.commitsDeferred += 1 }
        return outcome
    }

    private mutating func process(
        _ received: ReceivedCommits, records: [[Record]], localAuthor: inout LocalAuthor,
        in work: inout Workspace, followUps: inout FollowUps, outcome: inout IngestOutcome
    ) throws(Refusal) {
        let message: CommitsMessage = received.message
        let certificates: [Certificate] = try authorize(message, in: work, outcome: &outcome)
        // Old commits are still of use if the author resends counter records that a relay skipped.
        let isResentCounterHistory: Bool = try counterGaps.checkResentCommits(
            from: received, records: records, certificates: certificates, validator: validator,
            localAuthor: localAuthor, in: &work, retries: &followUps.retries)
        let head: LogHead = work.head(message.log)
        if skipsKnownCommits(message, in: work), message.through <= head.frontier {
            return outcome.isDuplicate = !isResentCounterHistory
        }
        // Reject commits beyond a gap; anti-entropy will fetch them in order. Its digests end at
        // the frontier, so such records could supersede others here without any peer noticing.
        if message.advancesLog
            ? message.after > head.frontier
            : message.commits.contains(where: { $0.header.first > head.frontier })
        {
            // A fill of bare headers does not show that anything is missing here.
            outcome.hasGap = message.commits.contains { !$0.records.isEmpty } || message.advancesLog
            // Records that refer to this log wait until its length is proven, which the last header
            // does. But if a run's log is entirely unknown, they must go on waiting: what they
            // supersede depends on the log's first commit, and that may never arrive.
            if !message.advancesLog || head.signedThrough > 0 {
                storeProofOfLength(of: received, certificates, in: &work, outcome: &outcome)
            }
            return
        }
        let admitted: [AdmittedCommit] = try admit(
            received, records: records, certificates: certificates, in: &work, outcome: &outcome)
        if message.advancesLog {
            checkChain(
                of: admitted, after: head, in: &work, followUps: &followUps, outcome: &outcome)
        }
        let last: Commit? = apply(
            admitted, advancesLog: message.advancesLog, localAuthor: &localAuthor, in: &work,
            followUps: &followUps,
            outcome: &outcome)
        work.counts.ingested += outcome.stored
        guard message.advancesLog, let last, last.header.last > head.frontier else { return }
        outcome.hasAdvanced = true
        work.moveHead(to: last.header, last.signature, in: ruleContext.mesh, followUps: &followUps)
        if message.author.node != ruleContext.node,
            ruleContext.isNeighbour(message.author.node, in: work)
        {
            outcome.needsBackfill = counterGaps.openGapIfCellsSkipped(
                in: admitted, of: received, after: head.frontier, work: &work)
        }
    }

    /// Checks that this node may read the scope and that the author is a member whose commits are
    /// not revoked. Returns the author's certificates.
    private func authorize(
        _ message: CommitsMessage, in work: Workspace, outcome: inout IngestOutcome
    ) throws(Refusal) -> [Certificate] {
        guard ruleContext.certificates.contains(where: { $0.allows(.read, message.scope) }) else {
            throw .wrongAudience
        }
        let certificates: [Certificate] = work.certificates(of: message.author.node)
            .map(ruleContext.fleet.withPastGroups)
        guard let newest = certificates.first else { throw .authorUnknown }
        outcome.authorSite = newest.ticket.site
        // After a site has left a group, only its own writes still pass through, to the centre.
        if ruleContext.hasLeftGroupOf(message.scope), !isOwnSite(outcome.authorSite) {
            throw .wrongAudience
        }
        if !DocumentAdmission.holdsSignedDocuments(message.scope),
            let cutoff = work.revokedLogs.end(of: message.author, in: message.scope)
        {
            guard message.through <= cutoff,
                message.commits.allSatisfy({
                    $0.header.last <= cutoff
                        && !work.isMissingFromInventory($0.header, in: ruleContext.mesh)
                })
            else { throw .revoked }
        }
        return certificates
    }

    /// Whether the message's commits behind the frontier can be ignored, as is usual for a run.
    ///
    /// The exception is an old log that its author has marked as deletable by signing a summary.
    /// This node's digests may omit that log, so anti-entropy would never compare its records.
    private func skipsKnownCommits(_ message: CommitsMessage, in work: Workspace) -> Bool {
        message.advancesLog
            && !work.generations(in: message.scope).isSummarised(message.author, through: 1)
    }

    /// Validates the new commits in order, up to the first that cannot be applied yet.
    private func admit(
        _ received: ReceivedCommits, records: [[Record]], certificates: [Certificate],
        in work: inout Workspace, outcome: inout IngestOutcome
    ) throws(Refusal) -> [AdmittedCommit] {
        let message: CommitsMessage = received.message
        let frontier: UInt64 = work.head(message.log).frontier
        var policyCheck: CommitValidator.PolicyCheck?
        var admitted: [AdmittedCommit] = []
        admitted.reserveCapacity(records.count)
        for (index, commitRecords) in records.enumerated() {
            let isKnown: Bool = message.commits[index].header.last <= frontier
            if isKnown, skipsKnownCommits(message, in: work) { continue }
            do throws(CommitValidator.Obstacle) {
                let next: AdmittedCommit = try validator.admit(
                    at: index, of: received, records: commitRecords, certificates: certificates,
                    policyCheck: &policyCheck, in: &work)
                admitted.append(next)
                if next.records.count < commitRecords.count { outcome.hasPurged = true }
                work.counts.verifications += 1
            } catch {
                switch error {
                case .waits(let dependency): outcome.waitsFor = dependency
                case .refused(let refusal):
                    // A forgery proves nothing about the log that it claims to belong to.
                    guard refusal.blocksLog else { throw refusal }
                    outcome.refusal = refusal
                }
                storeProofOfLength(of: received, certificates, in: &work, outcome: &outcome)
                break
            }
        }
        return admitted
    }

    /// Stores the last header of a message that cannot be applied, as proof of how far its author
    /// has written. Records that refer to that part of the log then need not wait for it.
    ///
    /// The header names a namespace policy, which may be unknown here. It suffices that some known
    /// policy lets the author write, since the author could have named that one instead.
    private func storeProofOfLength(
        of received: ReceivedCommits, _ certificates: [Certificate], in work: inout Workspace,
        outcome: inout IngestOutcome
    ) {
        let message: CommitsMessage = received.message
        let policies = work.policies(of: message.scope.namespace, root: ruleContext.root)
        guard let last = message.commits.last,
            work.head(message.log).signedThrough < last.header.last,
            policies.contains(where: {
                $0.policy.has(message.scope) && $0.policy.admits(certificates, to: message.scope)
            }),
            received.verified(at: message.commits.count - 1, in: ruleContext.mesh) != nil
        else { return }
        work.storeEvidence(last.header, last.signature, in: ruleContext.mesh)
        outcome.signedThrough = last.header.last
    }

    /// Checks that a run continues from the last commit here. If not, the log has forked.
    private mutating func checkChain(
        of run: [AdmittedCommit], after head: LogHead, in work: inout Workspace,
        followUps: inout FollowUps, outcome: inout IngestOutcome
    ) {
        guard let next = run.first(where: { $0.commit.header.first == head.frontier + 1 })?.commit
        else { return }
        let log: LogName = next.header.log
        if next.header.previous == head.id {
            if head.isIntact { merger.markContinuation(of: log) }
        } else if let last = work.lastCommit(of: log), last.header.last == head.frontier {
            forkEvidence.storeIfNew(
                next, against: [last], in: &work, followUps: &followUps, outcome: &outcome)
        }
    }

    /// Merges commits in order, and returns the last one that a run may advance the frontier to.
    ///
    /// A run stops at a commit that loses a fork. The later ones would lie beyond the frontier,
    /// where no digest covers them.
    private func apply(
        _ commits: [AdmittedCommit], advancesLog: Bool, localAuthor: inout LocalAuthor,
        in work: inout Workspace, followUps: inout FollowUps, outcome: inout IngestOutcome
    ) -> Commit? {
        guard let firstHeader = commits.first?.commit.header else { return nil }
        let frontier: UInt64 = work.head(firstHeader.log).frontier
        // A log's first commit has its lineage: the node's earlier logs that this log follows. The
        // merge needs it to decide what the records supersede.
        if firstHeader.first == 1, frontier == 0 { work.adoptLineage(firstHeader) }
        let isFromNeighbour: Bool = ruleContext.isNeighbour(firstHeader.author.node, in: work)
        let recordCount: Int = commits.reduce(0) { $0 + $1.records.count }
        work.reserve(commits: commits.count, records: recordCount, in: firstHeader.log)
        var lastMergedIndex: Int?
        for (index, admitted) in commits.enumerated() {
            let header: CommitHeader = admitted.commit.header
            let isBehindFrontier: Bool = !advancesLog || header.last <= frontier
            let overlapping: [StoredCommit] = work.commits(
                of: header.log, overlapping: header.range)
            let rivals: [StoredCommit] = ForkResolver.rivals(
                of: header, among: overlapping, in: work)
            if isBehindFrontier {
                forkEvidence.checkAdjacentCommits(
                    of: admitted.commit, in: &work, followUps: &followUps, outcome: &outcome)
            }
            // Report the fork to the operator, unless a revocation has voided every rival.
            if rivals.contains(where: {
                !work.isMissingFromInventory($0.header, in: ruleContext.mesh)
            }) {
                incidentDetector.inspect(forking: admitted, in: &work)
            }
            for rival in rivals where header.author.node == ruleContext.node {
                // Another node may have superseded these records after seeing only the other
                // branch. Save them for that check, as they are deleted if the rival loses.
                followUps.forkLosses.possiblyLost[header.log, default: []] +=
                    work.records(of: header.log, in: rival.header.range).filter { !$0.isLive }.map(
                        \.version)
            }
            if !rivals.isEmpty,
                !forkResolver.resolve(
                    admitted, against: rivals, author: &localAuthor, in: &work,
                    followUps: &followUps, outcome: &outcome)
            {
                if advancesLog { break }
                continue
            }
            // The commit is accepted. Look for requests that were applied twice, and then merge it.
            RetryInspector(author: localAuthor).inspect(
                admitted, isFromNeighbour: isFromNeighbour, in: &work,
                retries: &followUps.retries)
            let stored: StoredCommit? = overlapping.first { $0.header == header }
            if stored == nil, header.author.node == ruleContext.node {
                // Records whose commit was corrupt may occupy these sequence numbers. Rewrite them.
                RecordRescue.rescueUnsignedRecords(
                    displacedBy: admitted, localAuthor: &localAuthor, in: &work,
                    followUps: &followUps)
            }
            let storedBefore: Int = outcome.stored
            merger.merge(
                admitted, into: stored, isBehindFrontier: isBehindFrontier, in: &work,
                followUps: &followUps,
                outcome: &outcome)
            if !isBehindFrontier, outcome.stored > storedBefore {
                incidentDetector.inspect(new: admitted, in: &work)
            }
            lastMergedIndex = index
        }
        return lastMergedIndex.map { commits[$0].commit }
    }

    private func isOwnSite(_ site: String?) -> Bool {
        site == ruleContext.certificates.first?.ticket.site
    }
}
