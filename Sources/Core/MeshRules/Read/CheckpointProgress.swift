// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

extension Checkpoint {
    /// How much of a log a feed consumer had received before it failed over to this server.
    ///
    /// - Parameter commit: Looks up the hash of the stored commit that holds a sequence number.
    /// - Returns: The last delivered sequence number. It is nil if this server lacks some of those
    ///   records or holds another branch of the log, so that the consumer has to resynchronise.
    package func told(
        of log: LogName, here head: LogHead, commit: (UInt64) throws -> Digest?
    ) rethrows -> UInt64? {
        guard let told = told(of: log) else { return 0 }
        // Missing records may be in transit, or lost with the other server's disk. In a forked log,
        // two servers can have the same last commit after different earlier ones.
        guard told.through <= head.frontier, told.through < head.firstHole ?? .max,
            told.through < head.forksAt ?? .max
        else { return nil }
        // The hash is absent if the other server stopped before a corrupt record or a fork.
        if told.commit == 0 { return told.through }
        let here = try commit(told.through).map { Told(through: told.through, commit: $0) }
        return here == told ? told.through : nil
    }
}

extension LogHead {
    /// The progress in this log of a consumer that has read the whole feed; nil if there is none.
    ///
    /// It stops before the first corrupt record or fork, because the consumer has not received the
    /// lost record or the other branch.
    package var told: Checkpoint.Told? {
        let first = min(firstHole ?? .max, forksAt ?? .max)
        if first <= frontier {
            return first > 1 ? Checkpoint.Told(through: first - 1, commit: nil) : nil
        }
        return frontier > 0 ? Checkpoint.Told(through: frontier, commit: id) : nil
    }
}
