// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication

/// Connects the retry types to the transaction: feeds them commits, and signs their corrections.
extension RecordTransaction {
    /// Examines a peer's commit before its records are applied.
    mutating func detectRetries(in admitted: Admitted, isNeighbour: Bool) {
        let scope = admitted.commit.header.scope
        for record in admitted.records where record.extensions[Reassertion.tag] != nil {
            retries.keys.insert(KeyName(scope: scope, key: record.key))
        }
        guard isNeighbour, !scope.isOfMesh else { return }
        var repair = RetryRepair()
        swap(&repair, &retries)
        defer { retries = repair }
        let next = upcomingDot(in: scope)
        if admitted.merge == .counter {
            var cells: RetryDetection.LastCells = [:]
            let found = RetryDetection(admitted: admitted, work: work, next: next)
                .findIncrements(after: &cells, for: &repair)
            let settled = RetryDetection(admitted: admitted, work: work, next: next)
                .settledIncrements
            for one in settled {
                work.remember(
                    IncrementMemory.own(one.increment.name, of: one.key, in: scope),
                    IncrementMemory.cancelled(
                        IncrementMemory.entry(one.increment, at: one.dot), at: stamp))
            }
            conclusion.counts.retriesUnverified += found.unverified
            for one in found.new { remember(one.increment, of: one.key, at: one.dot, in: scope) }
        } else {
            let traces = RetryDetection(admitted: admitted, work: work, next: next).traces
            conclusion.counts.retriesUnverified += RetryDetection(
                admitted: admitted, work: work, next: next
            ).findAttempts(traces, for: &repair)
            rememberNames(admitted, traces)
        }
    }

    /// Writes the corrections, once `retries` has loaded what it needs.
    mutating func correctRetries() {
        let repair = retries
        retries = RetryRepair()
        conclusion.counts.retriesUnverified += repair.unverifiedCount(work)
        for name in repair.attempts.keys.sorted() {
            let trace = repair.trace(name, work)
            work.remember(name, StoredAnswer(request: .zero, receipts: [], trace: trace))
        }
        let names = repair.keys.union(repair.counters)
        for name in names.sorted(by: { ($0.scope, $0.key) < ($1.scope, $1.key) }) {
            let part = RequestPart(scope: name.scope, writes: [], start: 0, count: 0, naming: nil)
            // A node that may no longer write leaves the duplicates to the other side.
            guard let policy = try? admit(part) else { continue }
            if policy.policy.merge == .counter {
                let duplicates = repair.duplicates(of: name, work, context)
                let deferred: Set<Increment> = correct(name, duplicates, under: policy.id)
                let claims = (repair.claims[name] ?? []).filter { deferred.contains($0.increment) }
                let dropped: Int = conclusion.deferredClaims.add(claims, to: name)
                conclusion.counts.retriesUnverified += dropped
                continue
            }
            let plan = VersionRepair(
                versions: repair.versions(of: name, work), lives: work.lives(in: name.scope),
                node: context.node, wall: input.wall)
            for correction in plan.corrections where correction.merge == policy.policy.merge {
                write(correction, in: name.scope, policy.id)
            }
        }
        signDrafts()
    }

    private mutating func write(
        _ correction: VersionRepair.Correction, in scope: Scope, _ policy: PolicyID
    ) {
        let record = correction.record
        if hasLostOwn(in: scope) { beginLife() }
        makeRoom(in: scope, policy, records: 1, bytes: record.encoded.count + 4)
        let dot = nextPlace(in: scope, policy, correction.merge)
        // A hostile peer may have named a future dot of this life, which would block this log.
        guard !record.context.dots.contains(where: { $0.author == dot.author && $0 >= dot }) else {
            return
        }
        // A record supersedes all that its life wrote before. A true sibling must survive.
        let version = Version(
            dot: dot, part: record.part, context: record.context, stamp: record.stamp,
            merge: correction.merge)
        let lives = livesOfWriter(in: scope)
        let isSafe = live(record.key, in: scope).allSatisfy {
            correction.supersedes.contains($0.dot) || !version.supersedes($0.version, lives: lives)
                || ($0.record.part != record.part && $0.dot.author.node == context.node)
        }
        guard isSafe else { return }
        append(record, at: dot, correction.merge, to: scope)
        conclusion.counts.retriesReconciled += correction.overruledCount
    }

    /// - Returns: The increments that cannot be cancelled yet.
    private mutating func correct(
        _ name: KeyName, _ duplicates: [DuplicateIncrements.Duplicate], under policy: PolicyID
    ) -> Set<Increment> {
        if duplicates.isEmpty { return [] }
        if hasLostOwn(in: name.scope) { beginLife() }
        let plan = DuplicateIncrements(
            duplicates, of: author, among: writtenCells(live(name.key, in: name.scope)),
            isComplete: !input.missing.mayAffect(name.scope))
        for cell in plan.corrections {
            // In a commit of its own, so that the next cell does not keep it from being sent.
            signDrafts()
            let dot = nextPlace(in: name.scope, policy, .counter)
            append(cell.record(name.key, stamp: nextStamp()), at: dot, .counter, to: name.scope)
        }
        for increment in plan.cancelled {
            let entry = IncrementMemory.own(increment.name, of: name.key, in: name.scope)
            guard let stored = work.answer(entry) else { continue }
            work.remember(entry, IncrementMemory.cancelled(stored, at: stamp))
        }
        conclusion.counts.retriesReconciled += plan.cancelled.count
        conclusion.counts.retriesUnverified += plan.failures
        return plan.deferred
    }
}
