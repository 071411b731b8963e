// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

extension Checkpoint {
    /// How far a follower that comes from another server was told of a log that is held here.
    ///
    /// - Parameter commit: the name of the commit that holds a place; nil where none is kept.
    /// - Returns: the last place that it was told; nil where that is not all here, or is another
    ///   history of the log, so that the follower has to list anew.
    package func told(
        of log: LogName, here head: LogHead, commit: (UInt64) throws -> Digest?
    ) rethrows -> UInt64? {
        guard let told = told(of: log) else { return 0 }
        // What is missing here may be on its way, or lost with the disk of the other server. Where
        // two machines wrote, the same end may stand behind other beginnings.
        guard told.through <= head.frontier, told.through < head.firstHole ?? .max,
            told.through < head.forksAt ?? .max
        else { return nil }
        // A server that could not say which commit it was had damage there, and told less.
        if told.commit == 0 { return told.through }
        let here = try commit(told.through).map { Told(through: told.through, commit: $0) }
        return here == told ? told.through : nil
    }
}

extension LogHead {
    /// How far whoever was told of all that lives here was told of this log; nil where of nothing.
    ///
    /// What has rotted here was not told, nor what another machine wrote in a place of its own, and
    /// what comes after it counts as not told either.
    package var told: Checkpoint.Told? {
        let first = min(firstHole ?? .max, forksAt ?? .max)
        if first <= frontier {
            return first > 1 ? Checkpoint.Told(through: first - 1, commit: nil) : nil
        }
        return frontier > 0 ? Checkpoint.Told(through: frontier, commit: id) : nil
    }
}
