// SPDX-License-Identifier: Apache-2.0

package import MeshReplication

extension LogHead {
    /// How much of this log a consumer of the whole change feed has received; nil for nothing.
    ///
    /// That is normally all up to the log's end (`frontier`). It stops before a corrupt record or a
    /// fork, because the consumer has not received the lost record or the other branch.
    package var delivered: Checkpoint.DeliveredPrefix? {
        let first = min(firstCorrupt ?? .max, forkStart ?? .max)
        if first <= frontier {
            return first > 1 ? Checkpoint.DeliveredPrefix(through: first - 1, commit: nil) : nil
        }
        return frontier > 0 ? Checkpoint.DeliveredPrefix(through: frontier, commit: id) : nil
    }
}
