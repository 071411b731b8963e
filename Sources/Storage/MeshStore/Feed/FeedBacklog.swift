// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules

extension FeedSubscription {
    /// Counts the records past the consumer's progress, and finds the age of the oldest.
    package func backlog(at store: StoreReader, _ filter: Filter) throws -> (
        count: UInt64, age: Duration?
    ) {
        try store.read { snapshot in
            var (count, oldest) = (UInt64(0), FeedPosition.end)
            for scope in try snapshot.scopes() where filter.includesScope(scope) {
                for (log, head) in try snapshot.heads(in: scope, limit: .max) {
                    // A reset sends everything again, so the whole log counts.
                    let lastDelivered =
                        wantsReset ? 0 : scopes[scope]?.highestDelivered(of: log.author) ?? 0
                    guard head.frontier > lastDelivered,
                        let first = try snapshot.firstFeedPosition(
                            of: log, after: lastDelivered, limit: 1
                        )
                        .position
                    else { continue }
                    // Bounded: the guard has checked that the log's end exceeds `lastDelivered`.
                    count &+= head.frontier - lastDelivered
                    oldest = min(oldest, first)
                }
            }
            return (count, count == 0 ? nil : oldest.age(at: store.nowMs))
        }
    }
}
