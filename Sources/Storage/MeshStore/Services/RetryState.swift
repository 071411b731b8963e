// SPDX-License-Identifier: Apache-2.0

package import MeshReplication
internal import MeshRules

/// Keeps a request that a client has retried at several servers from taking effect twice.
///
/// Suppose that a client sends an increment to server A, gets no reply, and retries at server B. A
/// and B search each other's logs for such duplicates, and one of the two cancels its increment.
package struct RetryState {
    let writer: StoreWriter
    private var store: StoreReader { writer.reader }

    /// Loads the ranges of peers' logs that have not been checked for duplicate increments. If the
    /// stored ranges are corrupt, a duplicate may go unnoticed, so `retriesUnverified` grows.
    func loadHistoryGaps() throws {
        guard let bytes = try store.records.read({ try $0.metadata(HistoryGaps.metadataKey) })
        else { return }
        do {
            let gaps = try HistoryGaps(decoding: bytes)
            store.process.setHistoryGaps(gaps)
        } catch {
            var counts = RuleCounts()
            counts.retriesUnverified = 1
            store.statistics.addTransaction(counts)
        }
    }

    /// Cancels the duplicate increments that were found while the database still lacked records.
    /// Every transaction does so too, so this call matters only on an idle server.
    package func reconcileDeferred() {
        let deferred: DeferredDuplicates = store.process.read { $0.deferredDuplicates }
        if deferred.hasCancellable(given: store.accessScopes.missingRecords) {
            writer.submit(.reconcileRetries)
        }
    }

    /// Promises never to apply a request. `done` is told whether that promise is on disk.
    package func fence(_ fence: RequestFence, done: @escaping @Sendable (Bool) -> Void) {
        writer.submit(.fence(fence, done))
    }
}
