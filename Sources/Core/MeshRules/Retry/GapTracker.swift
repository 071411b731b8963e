// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// Tracks the parts of neighbours' logs that have not been checked for duplicate increments.
///
/// Neighbours are servers that share clients. If a client fails over from A to B, both may count
/// the same increment, and one server must then subtract the amount again. A lists recent
/// increments in A's own record of the counter (a *cell*). To find all duplicates, B must see every
/// version of A's cell. A sends every version, but a server that relays A's log may omit superseded
/// versions. B then stores the incomplete range as a *gap* until A resends the range.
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
    mutating func openGapIfRecordsSkipped(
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
        // There is a gap unless every new sequence number has arrived. A non-empty commit from a
        // neighbour counts as complete. Neighbours omit only the records that were replaced within
        // the same commit, and the author would omit these records too.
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
                // A commit may depend on data that has not arrived. Keep the gap for the next
                // anti-entropy round. If the commit would be refused from any peer, skip the check.
                guard case .refused(let refusal) = error else { return true }
                guard refusal.blocksLog else { throw refusal }
                unverified += commitRecords.count
            }
        }
        // Do not store idempotency entries for these old increments, because newer entries would be
        // evicted. If a client retries here later, the commit's author detects the duplicate.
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
