// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
package import MeshReplication

/// One bounded step of a sweep. A row that has changed since the sweep read it is left alone.
package enum PurgeJob: Sendable {
    /// Hides or removes rows within a range of a log, and drops the commits that have none left.
    case rows(LogName, ClosedRange<UInt64>, [(row: StoredRow, action: PurgeRule.Action)])
    /// Restores hidden rows that no list names any more.
    case restore([KeptVersion])
    /// Stops waiting for corrupt records that no peer has any more.
    case forgetHoles(LogName, SequenceSet)
    /// Replaces a commit that lost a fork with what remains of it after an erasure.
    case replaceLoser(Digest, with: CommitsMessage)
    /// Removes the feed's notices up to a position.
    case forgetNotices(through: FeedPosition)
    /// Stores the purger's progress.
    case mark(String, [UInt8])

    /// Stands for the purge lists as the successor of hidden rows. No node has this identity.
    package static let hider = Dot(author: Author(node: NodeID(.zero), life: Life(0)), sequence: 1)
}

/// Carries out purge lists and erasures, and keeps purged records from coming back.
extension RecordTransaction {
    func add(_ job: PurgeJob, to needs: inout Needs) {
        switch job {
        case .rows(let log, let range, _):
            needs.commits[log, default: []].append(range)
            needs.records[log, default: []].append(range)
        case .restore(let kept):
            for one in kept {
                let place = one.held.dot.sequence...one.held.dot.sequence
                needs.records[one.log, default: []].append(place)
                needs.add(keyOf: one)
            }
        case .forgetHoles, .replaceLoser, .forgetNotices, .mark: break
        }
    }

    mutating func apply(_ job: PurgeJob) {
        switch job {
        case .rows(let log, let range, let rows): purge(rows, in: range, of: log)
        case .restore(let kept):
            for one in kept where isUnchanged(one.held, isLive: false, in: one.log) {
                if work.restore(one) { conclusion.counts.recordsRestored += 1 }
            }
        case .forgetHoles(let log, let set):
            for range in set.ranges { work.change(.filled(log, range)) }
        case .replaceLoser(let name, let message):
            work.change(.forgetLoser(name))
            work.change(.loser(name, of: message.author.node, message))
        case .forgetNotices(let position): work.change(.forgetNotices(through: position))
        case .mark(let name, let value): work.change(.mark(name, value))
        }
    }

    private func isUnchanged(_ held: HeldVersion, isLive: Bool, in log: LogName) -> Bool {
        work.records(of: log, in: held.dot.sequence...held.dot.sequence)
            .contains { $0.held.id == held.id && $0.isLive == isLive }
    }

    private mutating func purge(
        _ rows: [(row: StoredRow, action: PurgeRule.Action)], in range: ClosedRange<UInt64>,
        of log: LogName
    ) {
        var removed: [UInt64: Digest] = [:]
        for (row, action) in rows {
            switch action {
            case .hide where isUnchanged(row.held, isLive: true, in: log):
                work.supersede(row.held, in: log.scope, by: PurgeJob.hider)
                guard row.held.record.kind == .put else { continue }
                work.change(.notice(KeyName(scope: log.scope, key: row.held.record.key)))
            case .remove
            where isUnchanged(row.held, isLive: false, in: log)
                || (row.isLive && isUnchanged(row.held, isLive: true, in: log)):
                work.remove(log, row.sequence)
                removed[row.sequence] = row.id
            case .hide, .remove: continue
            }
        }
        conclusion.counts.purged += removed.count
        for commit in work.commits(of: log, overlapping: range) {
            work.shrink(commit, without: removed)
        }
        maybeSpent.insert(log)
    }

    // MARK: Admission

    func addLists(for message: CommitsMessage, to needs: inout Needs) {
        guard !message.scope.isOfMesh else { return }
        var last: UInt64?
        for commit in message.commits where !commit.records.isEmpty {
            // A commit is shorter than a list's span, so it touches at most two lists.
            for sequence in [commit.header.first, commit.header.last]
            where (sequence - 1) / PurgeList.span != last {
                last = (sequence - 1) / PurgeList.span
                needs.keys.insert(KeyName(listOf: message.log, holding: sequence))
            }
        }
    }

    /// The commit as a server would send it that has purged it already.
    mutating func withoutPurged(_ admitted: Admitted) -> Admitted {
        let (commit, log) = (admitted.commit, admitted.commit.header.log)
        let rule = log.scope.isOfMesh ? nil : purgeRule(of: log.scope)
        let erasures = context.erasures[log.scope]
        guard rule?.isEnabled == true || erasures != nil else { return admitted }
        var dropped: [Int: Digest] = [:]
        var kept: [Int] = []
        for (index, sequence) in commit.sequences.enumerated() {
            let record = admitted.records[index]
            let isPurged =
                erasures?.covers(record, at: Dot(author: log.author, sequence: sequence)) == true
                || (rule?.purges(record, admitted.merge) == true
                    && work.isListed(sequence, of: log))
            if isPurged {
                dropped[commit.header.offset(of: sequence)] = admitted.ids[index]
            } else {
                kept.append(index)
            }
        }
        if dropped.isEmpty { return admitted }
        conclusion.counts.purgedRefused += dropped.count
        return Admitted(
            commit: Commit(
                header: commit.header, signature: commit.signature,
                proof: commit.proof.dropping(dropped), records: kept.map { commit.records[$0] }),
            ids: kept.map { admitted.ids[$0] }, records: kept.map { admitted.records[$0] },
            merge: admitted.merge)
    }

    mutating func purgeRule(of scope: Scope) -> PurgeRule {
        PurgeRule(
            work.policyDocuments(of: scope.namespace, root: context.root), root: context.root,
            now: input.wall)
    }

    /// The stamp for a client's write. It follows any erasure of the key, even on a slow clock.
    mutating func nextStamp(for key: RecordKey, in scope: Scope) -> HybridTime {
        let stamp = nextStamp()
        return max(stamp, context.erasures[scope]?.firstStamp(of: key) ?? stamp)
    }
}

extension KeyName {
    /// The purge list that can contain a sequence number of a log.
    package init(listOf log: LogName, holding sequence: UInt64) {
        self.init(
            scope: PurgeList.scope(for: log.scope), key: PurgeList.key(of: log, holding: sequence))
    }
}
