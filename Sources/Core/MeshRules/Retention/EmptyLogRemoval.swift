// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Removes old logs that have no records left, so that a node's reboots do not pile up logs.
///
/// A node starts new logs in each writer generation, and later signs a *summary*: a list of where
/// its older logs end. An empty log says no more than that summary, so it can go. A log with
/// superseded records does not count as empty, since a revocation may restore them.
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
            // Keep a log that is forked or corrupt. Also keep one that proves the summary wrong:
            // its author has signed records past the stated end, or its first commit lists other
            // earlier logs. A log with a frontier of 0 has no first commit to compare.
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
