// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// Keeps `HistoryGaps` in step with the runs of neighbours' logs.
extension RecordTransaction {
    /// Notes whether a relayed run has moved a counter's log past cells that it did not bring.
    mutating func noteGap(
        in run: [Admitted], of received: ReceivedCommits, _ outcome: inout IngestOutcome
    ) {
        let log: LogName = received.message.log
        // A restored server may have forgotten that it settled these cells. Its neighbour still
        // checks every increment that this server takes.
        guard received.sender != .author, log.author.node != context.node, !input.isNewOrRestored,
            run.contains(where: { $0.merge == .counter })
        else { return }
        let (after, through) = (outcome.before, work.head(log).frontier)
        // Not even the author sends a cell that a later one of the same commit supersedes.
        let seen: [UInt64] = run.filter { !$0.records.isEmpty }.flatMap {
            received.sender == .neighbour ? Array($0.commit.header.range) : $0.commit.sequences
        }
        guard after + UInt64(seen.count { $0 > after && $0 <= through }) < through else { return }
        if conclusion.historyGaps.open(log, after: after, through: through) {
            conclusion.counts.retriesUnverified += 1
        }
        work.change(.mark(HistoryGaps.mark, conclusion.historyGaps.encoded))
        outcome.needsBackfill = true
    }

    /// Looks for retries in the commits of an author's run that lie in a gap. None is stored.
    ///
    /// - Returns: Whether the run reached into a gap.
    mutating func examineGap(
        _ received: ReceivedCommits, _ records: [[Record]], certificates: [Certificate]
    ) throws(Refusal) -> Bool {
        let run: CommitsMessage = received.message
        var gaps: HistoryGaps = conclusion.historyGaps
        guard received.sender == .author, run.isRun, let range = gaps.close(with: run) else {
            return false
        }
        let policies = work.policies(of: run.scope.namespace, root: context.root)
        var admitted: [Admitted] = []
        var unverified: Int = 0
        for (commit, list) in zip(run.commits, records) where commit.header.range.overlaps(range) {
            do throws(Obstacle) {
                let whole = try judge(commit, list, certificates: certificates, policies: policies)
                admitted.append(withoutPurged(whole))
            } catch {
                // The gap stays while a commit waits, and the next comparison asks again.
                guard case .refused(let refusal) = error else { return true }
                guard refusal.blocksLog else { throw refusal }
                unverified += list.count
            }
        }
        // The increments are not remembered: they would displace newer entries, and the author
        // detects a later retry of one by its own entry.
        var cells: RetryDetection.LastCells = [:]
        let next: Dot = upcomingDot(in: run.scope)
        for one in admitted where one.merge == .counter {
            unverified +=
                RetryDetection(admitted: one, work: work, next: next)
                .findIncrements(after: &cells, for: &retries).unverified
        }
        conclusion.counts.retriesUnverified += unverified
        conclusion.historyGaps = gaps
        work.change(.mark(HistoryGaps.mark, gaps.encoded))
        return true
    }
}
