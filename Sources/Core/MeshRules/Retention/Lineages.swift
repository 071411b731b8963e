// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

// A node begins a new log, identified by a writer generation, whenever it may have lost writes, as
// after a reboot. Each log's first commit lists the earlier logs that it follows, with their last
// sequence numbers. This list is its *lineage*:
//
//     log A: []      log B: [A: 12]      log C: [A: 12, B: 7]
//
// A version vector that names C thus covers A and B too. So that old logs can be deleted without
// losing this order, the node later signs a *summary* of the chain: [A: 12, B: 7, C: 21]. A summary
// is stored as a log without records, under a reserved generation number.
extension NodeLogs {
    /// Whether a log without records must stay valid when its node is revoked.
    ///
    /// In the example above, suppose that another node deletes a value in log A with a tombstone
    /// that names only B. If the empty log B were dropped, the deleted value would reappear. A
    /// summary is kept for the same reason, unless it contradicts the first commit of a listed log.
    ///
    /// - Parameter hasTimeLimit: Whether the revocation removes the writes made after a given time,
    ///   for example after a theft. If so, only summaries are kept. We cannot tell when an empty
    ///   log was written, and other servers may hold records that the thief added to the log.
    func mustSurviveRevocation(_ generation: WriterGeneration, hasTimeLimit: Bool) -> Bool {
        let lineage = heads[generation]?.lineage ?? []
        guard generation.isSummary else { return !hasTimeLimit && !lineage.isEmpty }
        return lineage.enumerated().allSatisfy { index, entry in
            guard let head = heads[entry.generation], head.frontier > 0, head.hasFirstCommit else {
                return true
            }
            return head.lineage[...] == lineage[..<index]
        }
    }

    /// The chains of logs that no later log continues and no summary lists, the longest first.
    func openLineages(except current: WriterGeneration) -> [[LineageEntry]] {
        // Start with the old logs that no summary covers completely.
        var tips = heads.all.filter { generation, head in
            generation != current && !generation.isSummary
                && head.frontier > generations.summarisedEnd(of: generation)
        }
        // Drop every log that a later log continues. Each remaining log is the end of a chain.
        for entry in tips.values.flatMap(\.lineage)
        where entry.through >= (tips[entry.generation]?.frontier ?? .max) {
            tips[entry.generation] = nil
        }
        return tips.filter(\.value.hasFirstCommit)
            .sorted { ($0.value.lineage.count, $0.key) > ($1.value.lineage.count, $1.key) }
            .map { generation, head in
                head.lineage + [LineageEntry(generation: generation, through: head.frontier)]
            }
    }
}
