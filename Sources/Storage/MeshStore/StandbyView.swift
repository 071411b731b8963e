// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication
package import MeshRules
package import MeshTrust
internal import Synchronization

/// A standby server's access to the database that the active server writes. Its methods block.
package protocol StandbyStore: Sendable {
    /// Runs `body` on one snapshot. Snapshots are taken one after the other.
    func read<T>(_ body: (any RecordSnapshot, FeedEnd) throws -> T) throws -> T

    func scopes() throws -> [Scope]

    /// The newest list of the mesh's trusted keys. The standby's own copy on disk may be older.
    func root() throws -> RootDocument

    /// For each namespace, a value that changes whenever records have been permanently erased.
    func erasureMarks() throws -> ErasureMarks

    /// Tells the active server that this host's files no longer contain the erased records.
    func confirm(_ marks: ErasureMarks)

    var site: String { get }

    /// Whether the records are encrypted, so that no index may be written to disk.
    func isEncrypted() throws -> Bool
}

package struct FeedEnd: Equatable, Sendable {
    package let epoch: [UInt8]
    package let position: FeedPosition

    package init(epoch: [UInt8], position: FeedPosition) {
        (self.epoch, self.position) = (epoch, position)
    }
}

/// Lets a standby process read the active server's records, to build its query index. A view lasts
/// for one epoch of the change feed, within which the feed only grows.
///
/// A failover, a restore or a clock step starts a new epoch, and reads then throw `unavailable`.
/// The caller opens a new view, and calls `resume` to learn whether its position is still valid.
package final class StandbyView: IndexSource {
    package let epoch: [UInt8]
    private let store: any StandbyStore
    /// Read only once: a change restarts the active server, which ends this view's epoch.
    private let root: RootDocument
    private let end: Mutex<FeedPosition>
    private let failure: Mutex<StoreError?> = Mutex(nil)

    package init(of store: any StandbyStore) throws {
        let first: FeedEnd = try store.read { _, end in end }
        self.store = store
        root = try store.root()
        epoch = first.epoch
        end = Mutex(first.position)
    }

    /// The end of the feed in the last snapshot.
    package var lastPosition: FeedPosition { end.withLock { $0 } }

    /// A standby does not learn which namespaces a commit touched.
    package func skipUnchanged(_ namespace: String, after position: FeedPosition) -> FeedPosition {
        position
    }

    /// Caches nothing, because no commit would invalidate it.
    package func cached<Value: Sendable>(from scope: Scope, _ load: () throws -> Value) throws
        -> Value
    {
        try load()
    }

    /// Updates `lastPosition`.
    package func refresh() throws { try read { _ in } }

    /// Makes every later read throw the error.
    package func report(operation: String, error: any Error) {
        failure.withLock { $0 = $0 ?? StoreError(error) }
    }

    /// Makes every later read throw, which ends the work of the view's readers.
    package func close() { failure.withLock { $0 = $0 ?? .unavailable("the standby has stopped") } }

    private func read<T>(_ body: (any RecordSnapshot) throws -> T) throws -> T {
        if let error: StoreError = failure.withLock({ $0 }) { throw error }
        return try store.read { snapshot, feedEnd in
            guard feedEnd.epoch == epoch, feedEnd.position >= lastPosition else {
                throw StoreError.unavailable("the store was taken over or restored")
            }
            end.withLock { $0 = feedEnd.position }
            return try body(snapshot)
        }
    }

    package func scopes() throws -> [Scope] { try store.scopes() }

    package func erasureMarks() throws -> ErasureMarks { try store.erasureMarks() }

    package func get(_ key: RecordKey, in scope: Scope) throws -> KeyState? {
        try read { try $0.state(of: KeyName(scope: scope, key: key)) }
    }

    package func list(_ scope: Scope, after: RecordKey?, limit: Int) throws -> [KeyState] {
        try read { try $0.list(scope, prefix: [], after: after, limit: limit) { _ in false } }
    }

    package func changes(
        after position: FeedPosition, limit: Int, includesState: (Scope) -> Bool
    ) throws -> (changes: [StoredChange], position: FeedPosition) {
        try read { snapshot in
            guard try position >= Self.horizon(in: snapshot) else {
                throw StoreError.unavailable("the feed has forgotten removals that were not read")
            }
            return try snapshot.changes(after: position, limit: limit, includesState: includesState)
        }
    }

    package func resume(_ position: FeedPosition, of epoch: [UInt8]) throws -> FeedPosition? {
        try read { (snapshot: any RecordSnapshot) -> FeedPosition? in
            guard try position >= Self.horizon(in: snapshot) else { return nil }
            if epoch == self.epoch { return position <= lastPosition ? position : nil }
            return try snapshot.resume(position, of: epoch)
        }
    }

    /// A standby is not told which horizon has moved, so its reads check the highest one instead.
    package func horizons(past position: FeedPosition) -> [Scope: FeedPosition] { [:] }

    private static func horizon(in snapshot: any RecordSnapshot) throws -> FeedPosition {
        FeedHorizon.position(try snapshot.metadata(FeedHorizon.key) ?? [])
    }

    package func currentScope(of namespace: String) throws -> Scope? {
        guard let name: KeyName = SystemNamespaces.policyKey(of: namespace),
            let state: KeyState = try get(name.key, in: name.scope)
        else { return nil }
        return PolicyDocument.ordered(state.versions.map(\.record.body), root: root)
            .first?.policy.scope(of: namespace, site: store.site)
    }
}
