// SPDX-License-Identifier: Apache-2.0

package import MeshReplication

extension LogHead {
    /// The progress in this log of a consumer that has read the whole feed; nil if there is none.
    ///
    /// It stops before the first corrupt record or fork, because the consumer has not received the
    /// lost record or the other branch.
    package var delivered: Checkpoint.DeliveredPrefix? {
        let first = min(firstHole ?? .max, forksAt ?? .max)
        if first <= frontier {
            return first > 1 ? Checkpoint.DeliveredPrefix(through: first - 1, commit: nil) : nil
        }
        return frontier > 0 ? Checkpoint.DeliveredPrefix(through: frontier, commit: id) : nil
    }
}
