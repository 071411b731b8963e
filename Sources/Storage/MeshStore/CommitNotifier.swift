// SPDX-License-Identifier: Apache-2.0

package import MeshRules
internal import Synchronization

/// Notifies every user of a database of its commits, in order.
///
/// Only the process that holds the lease writes. Others, such as a standby, still read: on each
/// notice they invalidate their caches and wake the consumers of their change feed.
package final class CommitNotifier: Sendable {
    /// Describes one commit. It is small enough for a database server's notification payload.
    package struct Notice: Equatable, Sendable {
        /// The number of the writer's lease.
        package let lease: UInt64
        package let feedEnd: FeedPosition
        package let epoch: [UInt8]
    }

    private let listeners = Mutex<[@Sendable (Notice) -> Void]>([])
    private let last = Mutex<Notice?>(nil)

    package init() {}

    /// Calls `listener` for each later commit, once that commit is readable.
    package func listen(_ listener: @escaping @Sendable (Notice) -> Void) {
        listeners.withLock { $0.append(listener) }
    }

    /// A backend must call this in commit order.
    package func publish(_ committed: CommittedTransaction, under lease: WriterLease) {
        guard committed.hasChanged else { return }
        let notice = last.withLock { last in
            let lastEpoch = last?.lease == lease.number ? last?.epoch : nil
            let notice = Notice(
                lease: lease.number, feedEnd: committed.feedEnd,
                epoch: committed.outcome.newFeedEpoch ?? lastEpoch ?? lease.start.epoch)
            last = notice
            return notice
        }
        for listener in listeners.withLock({ $0 }) { listener(notice) }
    }
}
