// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication
internal import MeshRules
internal import Synchronization

/// What a store keeps about requests that may have reached several servers.
package struct RetryState {
    let store: Store

    /// For each log with a gap, the sequence numbers that its author has to send again.
    package var historyGaps: [LogName: ClosedRange<UInt64>] {
        store.present.withLock { $0.historyGaps.ranges }
    }

    /// Reads the stored gaps. Corrupt ones are reported as retries that cannot be verified.
    func loadHistoryGaps() throws {
        guard let bytes = try store.records.read({ try $0.mark(HistoryGaps.mark) }) else { return }
        do {
            let gaps = try HistoryGaps(decoding: bytes)
            store.present.withLock { $0.historyGaps = gaps }
        } catch {
            var counts = RuleCounts()
            counts.retriesUnverified = 1
            store.statistics.note(counts)
        }
    }

    /// Cancels the duplicate increments that were waiting for the database to be complete. Any
    /// transaction does that, so this only matters on an idle server.
    package func reconcileDeferred() {
        let deferred: DeferredClaims = store.present.withLock { $0.deferredClaims }
        if deferred.areDue(despite: store.accessScopes.missing) { store.submit(.reconcileRetries) }
    }

    /// Promises never to apply a request. `done` takes whether that promise is on disk.
    package func fence(_ fence: RequestFence, done: @escaping @Sendable (Bool) -> Void) {
        store.submit(.fence(fence, done))
    }
}
