// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

// A family is one node's logs in a scope, one for each of its writer generations. A lineage is a
// chain of those generations, each of which has seen the logs of the earlier ones and lists them in
// its first commit (`inherits`). A summary is a generation without records, which only lists a
// lineage so that the lineage's logs can be dropped.
extension LogFamily {
    /// Whether a revocation of the node must keep a generation's log valid even if the log has no
    /// records, because other nodes' version vectors may depend on the lineage that it lists.
    ///
    /// - Parameter hasTimeLimit: Whether the revocation removes the writes after some time. A log
    ///   without records has no timestamp to compare with that time, and other servers may hold
    ///   records that an attacker wrote to it. Only a summary is kept in that case.
    /// - Returns: False for a summary that disagrees with the first commit of a listed generation.
    func isReliedOn(_ generation: WriterGeneration, hasTimeLimit: Bool) -> Bool {
        let lineage = heads[generation]?.inherits ?? []
        guard generation.isSummary else { return !hasTimeLimit && !lineage.isEmpty }
        return lineage.enumerated().allSatisfy { index, entry in
            guard let head = heads[entry.generation], head.frontier > 0, head.hasFirstCommit else {
                return true
            }
            return head.inherits[...] == lineage[..<index]
        }
    }

    /// The lineages that no later generation continues and no summary lists, the longest first.
    func openLineages(except current: WriterGeneration) -> [[Inheritance]] {
        var open = heads.all.filter { generation, head in
            generation != current && !generation.isSummary
                && head.frontier > generations.summarisedEnd(of: generation)
        }
        for entry in open.values.flatMap(\.inherits)
        where entry.through >= open[entry.generation]?.frontier ?? .max {
            open[entry.generation] = nil
        }
        return open.filter(\.value.hasFirstCommit)
            .sorted { ($0.value.inherits.count, $0.key) > ($1.value.inherits.count, $1.key) }
            .map { generation, head in
                head.inherits + [Inheritance(generation: generation, through: head.frontier)]
            }
    }
}
