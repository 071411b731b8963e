// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication
package import MeshRules
package import MeshTrust
internal import Synchronization

/// Stores the operator's signed changes to groups, seeds and declarations, and the receipts with
/// which servers confirm them.
package struct FleetChanges: Sendable {
    /// The merged changes. They only grow while the process runs, whatever happens to the records.
    final class Cache: Sendable {
        fileprivate let state = Mutex(FleetState())
        /// The keys under which the logs hold a valid change; nil after a read has failed.
        fileprivate let storedKeys = Mutex<Set<RecordKey>?>(nil)
    }

    private static let pageSize = 256

    let store: StoreReader

    /// The merge of every valid change. Does no I/O.
    package var state: FleetState { store.fleetCache.state.withLock { $0 } }

    /// This server's certificate with its current groups.
    package var certificate: Certificate { state.withCurrentGroups(store.identity.certificate) }

    /// Whether this server's site was removed from a scope's group, so it must not be served.
    package func isWithdrawn(_ scope: Scope) -> Bool {
        scope.hasGroupAudience && state.withdraws(scope, from: store.identity.certificate.ticket)
    }

    package func request(for change: FleetChange) throws -> WriteRequest {
        let write = Write(
            .put, try RecordKey("\(change.id)"), contentType: FleetChange.contentType,
            body: change.encoded)
        return WriteRequest(scope: change.scope, writes: [write])
    }

    /// How many valid changes the logs hold; nil if that is not known. Does no I/O.
    var storedCount: Int? { store.fleetCache.storedKeys.withLock { $0?.count } }

    /// Merges the changes that a transaction has stored. It reads the earlier ones only if the
    /// transaction may have removed or restored some.
    ///
    /// - Returns: the merge of the new changes; nil if there are none.
    func refresh(after touched: TouchedKeys) -> FleetState? {
        let needsAll: Bool =
            touched.areUnknown
            || FleetChange.scopes.contains(where: touched.rewrittenScopes.contains)
            || storedCount == nil
        guard needsAll || FleetChange.scopes.contains(where: touched.scopes.contains) else {
            return nil
        }
        let added: [FleetChange]? = store.attempt("read the fleet changes") {
            try needsAll
                ? load()
                : load(touched.permanentKeys.filter { FleetChange.scopes.contains($0.scope) })
        }
        guard let added else {
            store.fleetCache.storedKeys.withLock { $0 = nil }
            return nil
        }
        return added.isEmpty ? nil : FleetState(added)
    }

    /// Merges every stored change into the cache, and returns the new ones.
    @discardableResult
    func load() throws -> [FleetChange] {
        let stored: [RecordKey: FleetChange] = try store.records.read { snapshot in
            var records: [Record] = []
            for scope in FleetChange.scopes {
                var after: [UInt8] = []
                while true {
                    let page = try snapshot.states(
                        in: scope, from: after, including: false, limit: Self.pageSize)
                    records += page.compactMap { $0.versions.first?.version.record }
                    guard page.count == Self.pageSize, let last = page.last else { break }
                    after = last.key
                }
            }
            return validChanges(in: records)
        }
        store.fleetCache.storedKeys.withLock { $0 = Set(stored.keys) }
        return merge(stored.values)
    }

    private func load(_ names: Set<KeyName>) throws -> [FleetChange] {
        let stored: [RecordKey: FleetChange] = try store.records.read { snapshot in
            validChanges(
                in: try names.compactMap { try snapshot.versions(of: $0).first?.version.record })
        }
        store.fleetCache.storedKeys.withLock { keys in
            keys?.subtract(names.map(\.key))
            keys?.formUnion(stored.keys)
        }
        return merge(stored.values)
    }

    private func validChanges(in records: [Record]) -> [RecordKey: FleetChange] {
        var changes: [RecordKey: FleetChange] = [:]
        for record in records {
            // Admission has decoded each of these records, and verified its signature.
            guard let change = try? FleetChange(verified: record.body) else { continue }
            if change.isValid(under: store.identity.root) { changes[record.key] = change }
        }
        return changes
    }

    private func merge(_ changes: some Sequence<FleetChange>) -> [FleetChange] {
        defer { store.caches.invalidateAccess() }
        return store.fleetCache.state.withLock { state in changes.filter { state.insert($0) } }
    }

    /// The receipt that a server wrote itself; nil if there is none here.
    package func receipt(of server: Certificate) throws -> FleetReceipt? {
        let scope = CopyCodec.statusScope(at: server.ticket.site)
        let versions = try store.get(FleetReceipt.key(of: server.node), in: scope)?.versions ?? []
        return versions.filter { $0.dot.author.node == server.node }
            .max { $0.record.stamp < $1.record.stamp }
            .flatMap { try? FleetReceipt(decoding: $0.record.body) }
    }

    /// The write of this server's receipt; nil if it is already stored.
    package func request(recording receipt: FleetReceipt) throws -> WriteRequest? {
        let own = store.identity.certificate
        if try self.receipt(of: own) == receipt { return nil }
        let write = Write(
            .put, try FleetReceipt.key(of: own.node), contentType: FleetReceipt.contentType,
            body: receipt.encoded)
        return WriteRequest(scope: CopyCodec.statusScope(at: store.site), writes: [write])
    }
}
