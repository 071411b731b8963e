// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Removes logs that hold no records, once their author has signed a summary of how far they went.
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
        // A clone of this node may have summarised the generation in which this one still writes.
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
