// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// Opens, closes and stores `HistoryGaps` as runs (consecutive commits) of neighbours' logs arrive.
///
/// A neighbour is a server to which this server's clients may fail over. Its *cell* is its record
/// in a counter, which lists its recent increments. To detect an increment that both servers
/// applied, this server must see every version of that cell. A relay may skip superseded versions,
/// which leaves a *gap* in the log until the author resends them.
struct GapTracker {
    private(set) var current: HistoryGaps
    private let isNewOrRestored: Bool

    init(_ gaps: HistoryGaps, isNewOrRestored: Bool) {
        current = gaps
        self.isNewOrRestored = isNewOrRestored
    }

    /// Opens a gap if a relayed run has moved a neighbour's log past cells that it did not carry.
    ///
    /// - Parameter after: The log's frontier before the run.
    /// - Returns: Whether the author has to send those cells.
    mutating func noteSkippedCells(
        in run: [AdmittedCommit], of received: ReceivedCommits, after: UInt64, work: inout Workspace
    ) -> Bool {
        // A restored server opens no gap, because it may have cancelled these duplicates before and
        // forgotten that. Its neighbour still checks every increment that this server applies.
        guard received.sender != .author, !isNewOrRestored,
            run.contains(where: { $0.merge == .counter })
        else { return false }
        let log: LogName = received.message.log
        let through: UInt64 = work.head(log).frontier
        // Not even the author sends a cell that a later one of the same commit supersedes.
        let seen: [UInt64] = run.filter { !$0.records.isEmpty }.flatMap {
            received.sender == .neighbour ? Array($0.commit.header.range) : $0.commit.sequences
        }
        guard after + UInt64(seen.count { $0 > after && $0 <= through }) < through else {
            return false
        }
        if current.open(log, after: after, through: through) { work.counts.retriesUnverified += 1 }
        work.change(.metadata(HistoryGaps.metadataKey, current.encoded))
        return true
    }

    /// Looks for duplicate increments in the commits resent for a gap, without storing the commits.
    ///
    /// - Returns: Whether the run reached into a gap.
    mutating func backfill(
        from received: ReceivedCommits, records: [[Record]], certificates: [Certificate],
        validator: CommitValidator, author: LocalAuthor, in work: inout Workspace,
        retries: inout RetryRepair
    ) throws(Refusal) -> Bool {
        let run: CommitsMessage = received.message
        var remaining: HistoryGaps = current
        guard received.sender == .author, run.isRun, let range = remaining.close(with: run) else {
            return false
        }
        var permit: CommitValidator.Permit?
        var admitted: [AdmittedCommit] = []
        var unverified: Int = 0
        for (index, list) in records.enumerated()
        where run.commits[index].header.range.overlaps(range) {
            do throws(CommitValidator.Obstacle) {
                admitted.append(
                    try validator.admit(
                        at: index, of: received, records: list, certificates: certificates,
                        permit: &permit, in: &work))
            } catch {
                // The gap stays while a commit waits, and the next anti-entropy round asks again.
                guard case .refused(let refusal) = error else { return true }
                guard refusal.blocksLog else { throw refusal }
                unverified += list.count
            }
        }
        // No idempotency entries are stored for these increments, since they would evict newer
        // ones. The author has its own entries, with which it detects a later retry.
        var cells: RetryDetection.LastCells = [:]
        let next: Dot = author.dotAfterHead(of: run.scope, in: work)
        for commit in admitted where commit.merge == .counter {
            unverified +=
                RetryDetection(admitted: commit, work: work, next: next)
                .findIncrements(after: &cells, for: &retries).unverified
        }
        work.counts.retriesUnverified += unverified
        current = remaining
        work.change(.metadata(HistoryGaps.metadataKey, remaining.encoded))
        return true
    }
}
