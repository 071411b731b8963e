// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Removes old logs that have no records left, so that logs do not accumulate with each reboot.
///
/// After a node has started new logs, it signs a *summary* that states where its older logs end. An
/// empty log holds no information beyond the summary, and can be deleted. A log with superseded
/// records is not empty, because a revocation may make those records live again.
struct EmptyLogRemoval {
    /// The logs that got a summary or lost records in this transaction.
    let candidates: Set<LogName>

    var reads: ReadSet {
        var reads = ReadSet()
        reads.emptyLogs = candidates
        reads.logsByNode = Set(candidates.map { NodeLogsID(scope: $0.scope, node: $0.author.node) })
        return reads
    }

    /// - Parameter writer: This node in its current writer generation.
    func finish(in work: inout Workspace, writer: Author) {
        // Never remove the log that this node still writes, even if a clone has summarised it.
        for log in work.emptyLogs.sorted() where log.author != writer {
            let (head, generations) = (work.head(log), work.generations(in: log.scope))
            // Keep the log if it is forked or corrupt, or if it contradicts the summary. A log
            // contradicts the summary if it is longer than stated, or if its first commit lists
            // different predecessors. If `frontier` is 0, there is no first commit to compare.
            guard head.isIntact, generations.isSummarised(log.author, through: head.signedThrough),
                head.frontier == 0
                    || generations[node: log.author.node].hasMatchingSummary(log.author.generation)
            else { continue }
            work.change(.truncateLog(log, from: 1))
            work.change(.removeLog(log))
            work.counts.logsRemoved += 1
        }
    }
}
