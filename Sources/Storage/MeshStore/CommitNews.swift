// SPDX-License-Identifier: Apache-2.0

package import MeshRules
internal import Synchronization

/// Tells everyone who uses a database of its commits, in their order.
///
/// A process that has lost the lease, as a standby has, goes on reading. It must forget what it
/// remembers, and wake its followers.
package final class CommitNews: Sendable {
    /// One commit: small enough for a database's own notifications.
    package struct Notice: Equatable, Sendable {
        /// The number of the lease under which it was made.
        package let lease: UInt64
        /// The end of the feed after it.
        package let feed: FeedPosition
        /// The epoch of the feed after it.
        package let epoch: [UInt8]
    }

    private let listeners = Mutex<[@Sendable (Notice) -> Void]>([])
    private let last = Mutex<Notice?>(nil)

    /// Nobody listens yet.
    package init() {}

    /// Hears of each later commit once it can be read.
    package func listen(_ hear: @escaping @Sendable (Notice) -> Void) {
        listeners.withLock { $0.append(hear) }
    }

    /// Tells of a commit. An adapter calls it for one commit after the other.
    package func tell(_ committed: Committed, under lease: WriterLease) {
        guard committed.hasChanged else { return }
        let notice = last.withLock { last in
            let known = last?.lease == lease.number ? last?.epoch : nil
            let notice = Notice(
                lease: lease.number, feed: committed.feed,
                epoch: committed.conclusion.epoch ?? known ?? lease.start.epoch)
            last = notice
            return notice
        }
        for hear in listeners.withLock({ $0 }) { hear(notice) }
    }
}
