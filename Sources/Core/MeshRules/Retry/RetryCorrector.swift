// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Writes the records that undo the effects of requests that were applied twice.
///
/// A client that fails over can have its request applied by two servers. For a counter, this node
/// cancels its duplicate increment. For a register or field, it *reasserts* (writes again) a newer
/// value that the duplicate has overwritten or conflicts with.
struct RetryCorrector {
    private let context: RuleContext
    private let missingRecords: MissingRecords
    private let wallMilliseconds: UInt64

    init(_ context: RuleContext, input: RuleInput) {
        self.context = context
        missingRecords = input.missingRecords
        wallMilliseconds = input.wallMilliseconds
    }

    /// - Parameters:
    ///   - repair: The duplicated requests. Their data must already be loaded into `work`.
    ///   - deferred: Receives the duplicate increments that cannot be cancelled yet.
    func correct(
        _ repair: RetryRepair, deferred: inout DeferredDuplicates, with writer: inout LogWriter,
        in work: inout Workspace, followUps: inout FollowUps
    ) {
        let unverified: Int = repair.unverifiedCount(work, context)
        work.counts.retriesUnverified += unverified
        // Save when and where each duplicated request was applied, for future repairs. These
        // entries are never replayed to a client, so they have no content hash or receipts.
        for key in repair.attempts.keys.sorted() {
            let attempts: RequestAttempts? = repair.mergedAttempts(key, work)
            work.storeIdempotencyEntry(
                key, IdempotencyEntry(requestHash: .zero, receipts: [], attempts: attempts))
        }
        let admission = WriteAdmission(context)
        let affectedKeys: Set<KeyName> = repair.valueKeys.union(repair.counters)
        for key in affectedKeys.sorted(by: { ($0.scope, $0.key) < ($1.scope, $1.key) }) {
            guard let current = admission.policy(for: key.scope, in: &work) else {
                // This node may no longer write, and the other server may not correct it either.
                let duplicates: [DuplicateIncrements.Duplicate] =
                    repair.counters.contains(key) ? repair.duplicates(of: key, work, context) : []
                let stale: Int = corrections(of: key, repair, work).reduce(0) { $0 + $1.staleCount }
                work.counts.retriesUnverified += duplicates.count + stale
                continue
            }
            if current.policy.merge == .counter {
                let remote: [RetryRepair.RemoteIncrement] = repair.remoteIncrements[key] ?? []
                let deferredIncrements: Set<Increment> = cancel(
                    repair.duplicates(of: key, work, context), against: remote.map(\.increment),
                    of: key, under: current.id, with: &writer, in: &work, followUps: &followUps)
                let deferredIDs: Set<UInt64> = Set(deferredIncrements.map(\.id))
                let evidence = remote.filter { deferredIDs.contains($0.increment.id) }
                let droppedCount: Int = deferred.add(evidence, to: key)
                work.counts.retriesUnverified += droppedCount
                continue
            }
            for correction in corrections(of: key, repair, work) {
                if correction.merge == current.policy.merge,
                    reassert(
                        correction, of: key.scope, under: current.id, with: &writer, in: &work,
                        followUps: &followUps)
                {
                    work.counts.retriesReconciled += correction.staleCount
                } else {
                    work.counts.retriesUnverified += correction.staleCount
                }
            }
        }
        writer.signDrafts(in: &work)
    }

    private func corrections(of key: KeyName, _ repair: RetryRepair, _ work: Workspace)
        -> [VersionRepair.Correction]
    {
        VersionRepair(
            versions: repair.versions(of: key, work), generations: work.generations(in: key.scope),
            node: context.node, nowMilliseconds: wallMilliseconds
        ).corrections
    }

    /// - Returns: false, without writing, if the correction is unsafe.
    private func reassert(
        _ correction: VersionRepair.Correction, of scope: Scope, under policy: PolicyID,
        with writer: inout LogWriter, in work: inout Workspace, followUps: inout FollowUps
    ) -> Bool {
        let (record, merge) = (correction.record, correction.merge)
        writer.avoidSupersedingLostRecords(of: scope, in: &work)
        // A commit stores a 4-byte length with each record.
        writer.reserve(
            records: 1, bytes: record.encoded.count + 4, of: scope, under: policy, in: &work)
        let dot: Dot = writer.nextDot(
            of: scope, under: policy, merge: merge, in: &work, followUps: &followUps)
        // A hostile peer may have planted a future position of this log in the version vector
        // (`context`). Peers would refuse the correction, and then all later records of this log.
        guard !record.context.dots.contains(where: { $0.author == dot.author && $0 >= dot }) else {
            return false
        }
        // The correction will implicitly supersede the key's earlier versions in this node's log.
        // Skip the correction if it would remove a concurrent value. This node's values of other
        // fields (`part` is the field name) are safe, because later corrections rewrite them.
        let version = Version(
            dot: dot, part: record.part, context: record.context, stamp: record.stamp, merge: merge)
        let generations: ScopeGenerations = writer.generations(of: scope, in: work)
        let isSafe: Bool = work.liveVersions(record.key, in: scope).allSatisfy {
            correction.supersedes.contains($0.dot)
                || !version.supersedes($0.mergeInput, generations: generations)
                || ($0.record.part != record.part && $0.dot.author.node == context.node)
        }
        guard isSafe else { return false }
        writer.append(record, at: dot, merge: merge, to: scope, in: &work, followUps: &followUps)
        return true
    }

    /// Subtracts the duplicates. Returns those that must wait until missing records have arrived.
    private func cancel(
        _ duplicates: [DuplicateIncrements.Duplicate], against remote: [Increment],
        of counter: KeyName, under policy: PolicyID, with writer: inout LogWriter,
        in work: inout Workspace, followUps: inout FollowUps
    ) -> Set<Increment> {
        if duplicates.isEmpty { return [] }
        let scope: Scope = counter.scope
        writer.avoidSupersedingLostRecords(of: scope, in: &work)
        let plan = DuplicateIncrements(
            duplicates, of: writer.author.current,
            among: work.liveVersions(counter).cellsWithAuthors,
            hasAllCells: !missingRecords.mayAffect(scope))
        for cell in plan.cellsToWrite {
            // A cell is this node's subtotal of the counter. Write each cell in a separate commit,
            // because peers may not receive a record that is superseded within its own commit.
            writer.signDrafts(in: &work)
            let dot: Dot = writer.nextDot(
                of: scope, under: policy, merge: .counter, in: &work, followUps: &followUps)
            let record: Record = cell.record(counter.key, stamp: writer.author.nextStamp())
            writer.append(
                record, at: dot, merge: .counter, to: scope, in: &work, followUps: &followUps)
        }
        for increment in plan.cancelled {
            let entryKey: String = IncrementEntries.localKey(
                increment.id, of: counter.key, in: scope)
            guard let entry = work.idempotencyEntry(entryKey) else { continue }
            work.storeIdempotencyEntry(
                entryKey, IncrementEntries.cancelled(entry, at: writer.author.stamp))
        }
        work.counts.retriesReconciled += plan.cancelled.count
        // The amount that remains may be from another attempt than the request's other records.
        let differingIDs: Set<UInt64> = Set(Set(remote).subtracting(plan.cancelled).map(\.id))
        let differing: Int = plan.cancelled.count { differingIDs.contains($0.id) }
        work.counts.retriesUnverified += plan.failureCount + differing
        return plan.deferred
    }
}
