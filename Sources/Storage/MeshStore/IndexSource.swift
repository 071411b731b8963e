// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication
package import MeshRules

/// By namespace, a value that changes whenever an erasure (a permanent removal of keys) completes.
package typealias ErasureMarks = [String: [UInt8]]

/// The records from which a query index is built. `StoreReader` documents the members.
package protocol IndexSource: Sendable {
    var epoch: [UInt8] { get }
    var lastPosition: FeedPosition { get }

    /// Moves a position past the entries that are known, without I/O, to be of other namespaces.
    func skipUnchanged(_ namespace: String, after position: FeedPosition) -> FeedPosition

    func cached<Value: Sendable>(from scope: Scope, _ load: () throws -> Value) throws -> Value

    func scopes() throws -> [Scope]

    func get(_ key: RecordKey, in scope: Scope) throws -> KeyState?

    func list(_ scope: Scope, after: RecordKey?, limit: Int) throws -> [KeyState]

    func changes(
        after position: FeedPosition, limit: Int, includesState: (Scope) -> Bool
    ) throws -> (changes: [StoredChange], position: FeedPosition)

    func resume(_ position: FeedPosition, of epoch: [UInt8]) throws -> FeedPosition?

    func horizons(past position: FeedPosition) -> [Scope: FeedPosition]

    /// The scope of this site under the namespace's current policy; nil without a policy.
    func currentScope(of namespace: String) throws -> Scope?

    /// The erasures that any host has completed; empty if no other host shares the store.
    func erasureMarks() throws -> ErasureMarks

    func report(operation: String, error: any Error)
}

extension IndexSource {
    /// Whether the feed continues an epoch, as it does after a restart or a step of the clock.
    package func continues(_ earlier: [UInt8]) throws -> Bool {
        try earlier == epoch || resume(.beginning, of: earlier) != nil
    }
}

extension StoreReader: IndexSource {
    package func list(_ scope: Scope, after: RecordKey?, limit: Int) throws -> [KeyState] {
        try list(scope, prefix: [], after: after, limit: limit)
    }

    package func currentScope(of namespace: String) throws -> Scope? {
        try policies.current(of: namespace)?.scope(of: namespace, site: site)
    }

    package func erasureMarks() throws -> ErasureMarks { try leasedStore?.erasureMarks() ?? [:] }
}
