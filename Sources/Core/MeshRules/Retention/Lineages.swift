// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

extension LogFamily {
    /// Whether other nodes' version vectors may depend on the lineage in a generation's first
    /// commit. A revocation then keeps that log valid even if it has no records.
    ///
    /// - Parameter hasTimeLimit: Whether the revocation removes the writes after some time. A log
    ///   without records cannot be dated, and other servers may hold an attacker's records of it.
    /// - Returns: False for a lineage summary that a first commit contradicts.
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

    /// The lineages that no generation continues and no summary commit covers, the longest first.
    ///
    /// A lineage is a chain of one node's writer generations, each of which has seen the logs of
    /// the earlier ones. The first commit of its last generation lists all the others.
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
