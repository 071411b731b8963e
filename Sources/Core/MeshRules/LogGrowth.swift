// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication

/// Counts the sequence numbers that a transaction adds to each scope, to update cached totals.
package struct LogGrowth: Sendable {
    /// Nil if a log changed other than by appending. The store must then recount every scope.
    package private(set) var byScope: [Scope: UInt64]? = [:]

    /// - Parameter nodeLogs: The node's logs before the change; nil if they were not read.
    mutating func move(_ log: LogName, to frontier: UInt64, in nodeLogs: NodeLogs?) {
        let generation: WriterGeneration = log.author.generation
        let before: UInt64 = nodeLogs?.heads[generation]?.frontier ?? 0
        // The totals also count log lengths that are known only from a *summary*, a commit that
        // states where old logs end. If a summary may already cover the new records, recount.
        guard let nodeLogs, !generation.isSummary,
            nodeLogs.generations.summarisedEnd(of: generation) <= before,
            before <= frontier
        else { return byScope = nil }
        // Bounded: the guard has shown that the log did not shrink.
        let sum = (byScope?[log.scope] ?? 0).addingReportingOverflow(frontier - before)
        if sum.overflow { byScope = nil } else { byScope?[log.scope] = sum.partialValue }
    }

    /// Forces a recount if a change may alter the totals. Do not call this for a `.setHead` change
    /// that `move` has already counted.
    mutating func add(_ change: StoreChange) {
        switch change {
        case .setHead, .removeLog, .truncateLog, .removeCorrupt: byScope = nil
        case .storeCommit(let header, _, _, _) where header.author.generation.isSummary:
            byScope = nil
        case .removeCommit(let log, _) where log.author.generation.isSummary: byScope = nil
        default: break
        }
    }
}
