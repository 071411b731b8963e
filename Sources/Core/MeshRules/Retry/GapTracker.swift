// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// Tracks the parts of neighbours' logs that have not been checked for duplicate increments.
///
/// A client that fails over to a neighbouring server can have one increment counted by both. One of
/// them must then cancel its copy by adding the opposite amount. Each server lists its recent
/// increments in its own record of the counter (its *cell*), so detection needs every version of
/// the neighbour's cell, even superseded ones. The log's author sends those, but a server that
/// relays the log may not. That leaves a *gap*, which stays stored until the author resends it.
struct GapTracker {
    private(set) var gaps: HistoryGaps
    private let isNewOrRestored: Bool

    init(_ storedGaps: HistoryGaps, isNewOrRestored: Bool) {
        gaps = storedGaps
        self.isNewOrRestored = isNewOrRestored
    }

    /// Opens a gap if a relayed message has advanced a counter's log, but omitted some records.
    ///
    /// - Parameter after: The log's last sequence number before the message.
    /// - Returns: Whether the author has to send the omitted records.
    mutating func openGapIfCellsSkipped(
        in commits: [AdmittedCommit], of received: ReceivedCommits, after: UInt64,
        work: inout Workspace
    ) -> Bool {
        // A restored server opens no gap. It may have cancelled these duplicates after its backup
        // was made, and would cancel them twice. The neighbour still checks for duplicates.
        guard received.sender != .author, !isNewOrRestored,
            commits.contains(where: { $0.merge == .counter })
        else { return false }
        let log: LogName = received.message.log
        let through: UInt64 = work.head(log).frontier
        // There is a gap unless every new sequence number has arrived. If a neighbour relays a
        // non-empty commit, treat its whole range as arrived. Neighbours forward superseded
        // records, except those replaced within the same commit, which even the author omits.
        let accountedFor: [UInt64] = commits.filter { !$0.records.isEmpty }.flatMap {
            received.sender == .neighbour ? Array($0.commit.header.range) : $0.commit.sequences
        }
        guard after + UInt64(accountedFor.count { $0 > after && $0 <= through }) < through else {
            return false
        }
        // `open` returns true if it had to evict the oldest gap, which then stays unchecked.
        if gaps.open(log, after: after, through: through) { work.counts.retriesUnverified += 1 }
        work.change(.setMetadata(HistoryGaps.metadataKey, gaps.encoded))
        return true
    }

    /// Looks for duplicate increments in the commits resent for a gap, without storing the commits.
    ///
    /// - Returns: Whether the message covers the start of a gap.
    mutating func checkResentCommits(
        from received: ReceivedCommits, records: [[Record]], certificates: [Certificate],
        validator: CommitValidator, localAuthor: LocalAuthor, in work: inout Workspace,
        retries: inout RetryRepair
    ) throws(Refusal) -> Bool {
        let message: CommitsMessage = received.message
        var remaining: HistoryGaps = gaps
        guard received.sender == .author, message.advancesLog,
            let range = remaining.close(with: message)
        else { return false }
        var policyCheck: CommitValidator.PolicyCheck?
        var admitted: [AdmittedCommit] = []
        var unverified: Int = 0
        for (index, commitRecords) in records.enumerated()
        where message.commits[index].header.range.overlaps(range) {
            do throws(CommitValidator.Obstacle) {
                admitted.append(
                    try validator.admit(
                        at: index, of: received, records: commitRecords, certificates: certificates,
                        policyCheck: &policyCheck, in: &work))
            } catch {
                // If the commit depends on data that has not arrived, keep the gap for the next
                // anti-entropy round. If no peer could get it accepted, count it as unchecked.
                guard case .refused(let refusal) = error else { return true }
                guard refusal.blocksLog else { throw refusal }
                unverified += commitRecords.count
            }
        }
        // No idempotency entries are stored for these increments, since they would evict newer
        // ones. The author has its own entries, with which it detects a later retry.
        var cells: RetryDetection.LastCells = [:]
        let nextLocalDot: Dot = localAuthor.dotAfterHead(of: message.scope, in: work)
        for commit in admitted where commit.merge == .counter {
            unverified +=
                RetryDetection(admitted: commit, work: work, nextLocalDot: nextLocalDot)
                .findIncrements(after: &cells, for: &retries).unverified
        }
        work.counts.retriesUnverified += unverified
        gaps = remaining
        work.change(.setMetadata(HistoryGaps.metadataKey, remaining.encoded))
        return true
    }
}
