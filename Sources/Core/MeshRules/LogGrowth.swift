// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication

/// Counts the sequence numbers that a transaction adds to each scope, to update cached totals.
package struct LogGrowth: Sendable {
    /// This is nil if a log has changed in any other way, so that all have to be counted again.
    package private(set) var byScope: [Scope: UInt64]? = [:]

    /// - Parameter nodeLogs: The node's logs before the change; nil if they were not read.
    mutating func move(_ log: LogName, to frontier: UInt64, in nodeLogs: NodeLogs?) {
        let generation: WriterGeneration = log.author.generation
        let before: UInt64 = nodeLogs?.heads[generation]?.frontier ?? 0
        // A *summary* is a commit that lists where a node's older logs end. If one lists more of
        // this log than was stored, the total already includes that part, so recount.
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
