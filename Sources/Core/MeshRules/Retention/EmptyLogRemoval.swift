// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Removes logs that hold no records, once a *summary* covers them. A node starts new logs in each
/// *writer generation*, and a summary is its signed list of where the older logs end. All logs of
/// one node in a scope form a *family*.
///
/// A log with superseded records stays, since a revocation may restore them. So does a log that is
/// evidence of a fork or of a false summary.
struct EmptyLogRemoval {
    /// Logs that were summarised or trimmed in this transaction.
    let candidates: Set<LogName>

    var reads: ReadSet {
        var reads = ReadSet()
        reads.emptyLogs = candidates
        reads.families = Set(candidates.map { LogFamilyID(scope: $0.scope, node: $0.author.node) })
        return reads
    }

    /// - Parameter writer: This node in its current writer generation.
    func finish(in work: inout Workspace, writer: Author) {
        // Never remove the log that this node still writes, even if a clone has summarised it.
        for log in work.emptyLogs.sorted() where log.author != writer {
            let (head, generations) = (work.head(log), work.generations(in: log.scope))
            guard head.isIntact, generations.isSummarised(log.author, through: head.provenTo),
                head.frontier == 0
                    || generations[node: log.author.node].hasMatchingSummary(log.author.generation)
            else { continue }
            work.change(.removePast(log, from: 1))
            work.change(.removeLog(log))
            work.counts.logsRemoved += 1
        }
    }
}
