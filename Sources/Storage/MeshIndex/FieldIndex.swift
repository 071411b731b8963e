// SPDX-License-Identifier: Apache-2.0

package import MeshQuery
package import MeshStore

/// Runs queries on the fields of JSON records, using a secondary index in its own SQLite database.
///
/// `IndexFollower` derives the index from the store's change feed, so it can always be rebuilt. A
/// namespace is indexed when it is first queried. A query waits until the namespaces that it reads
/// have caught up, so its result includes every write that this server has acknowledged, or
/// warns that the disk is full. The index yields only keys; the values come from the store, which
/// verifies them.
package final class FieldIndex: Sendable {
    let store: StoreReader
    package let follower: IndexFollower
    package let updates: IndexUpdates
    let slots: QuerySlots = QuerySlots()
    let sqlScheduler = SQLScheduler()
    /// All scans share this thread, so that they occupy one core and none of the store's readers.
    let scanThread: ReaderPool = ReaderPool(count: 1)
    let scans = PausedScans()

    /// - Parameter path: nil keeps the index in memory.
    package init(of store: StoreReader, path: String?, observer: (any IndexObserver)? = nil) {
        self.store = store
        follower = IndexFollower(of: store, path: path, observer: observer)
        updates = IndexUpdates(of: follower)
    }

    /// The indexed fields of a namespace; nil if it has no definition.
    package func definition(of namespace: String) throws -> IndexDefinition? {
        try StoredDefinition.read(namespace, in: store)
    }

    /// Drops the unfinished scans of a namespace, whose page tokens could reveal erased records.
    package func cancelScans(of namespace: String) async {
        // While this runs on their thread, all scans are paused.
        await Task(executorPreference: scanThread) { self.scans.removeAll(of: namespace) }.value
    }

    /// Starts the background updates that are due, shrinks the index's files by a bounded amount,
    /// and drops abandoned scans. Call about once a second.
    package func maintain() {
        follower.maintain()
        updates.wakeIfLagging()
        scans.removeExpired()
    }
}
