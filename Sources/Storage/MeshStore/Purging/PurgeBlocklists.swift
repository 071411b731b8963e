// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import Synchronization

/// Each scope's fallback blocklist of purged records, which must not be accepted from peers again.
///
/// A blocklist is normally empty, because the centre's replicated *purge lists* name the purged
/// records. Revoking a central server may discard the lists that the server wrote. Before the next
/// transaction, this type then blocks every record in the `PurgeLedger`, the local history of the
/// lists. The background `Purger` later unblocks the records that no longer need blocking.
final class PurgeBlocklists: Sendable {
    /// Names a metadata value that is non-empty while any scope has a blocklist ("barrier").
    private static let metadataKey: String = "barriers"

    private let byScope: Mutex<[Scope: DotSet]> = Mutex([:])
    private let listRemovals: Atomic<Int> = Atomic(0)

    init(_ snapshot: any RecordSnapshot) throws {
        if try Self.hasBlocklists(in: snapshot) {
            try blockWholeLedgers(from: snapshot) { _ in true }
        }
    }

    var all: [Scope: DotSet] { byScope.withLock { $0 } }

    /// How many transactions have lost purge lists to a revocation.
    var lossCount: Int { listRemovals.load(ordering: .sequentiallyConsistent) }

    /// Replaces a scope's blocklist. If more purge lists were lost since the caller read
    /// `lossCount`, then `blocklist` is outdated and the call does nothing.
    func set(_ blocklist: DotSet, for scope: Scope, lossCount: Int) {
        byScope.withLock {
            if lossCount == self.lossCount { $0[scope] = blocklist.isEmpty ? nil : blocklist }
        }
    }

    /// Call this after a commit and before the next transaction.
    func blockIfListsLost(_ outcome: TransactionResult, in records: any RecordStore) throws {
        guard !outcome.newRevocations.isEmpty else { return }
        // A revocation reports the scopes that it has changed, rather than single keys.
        let affected: Set<Scope> = outcome.touchedKeys.wholeScopes
        guard affected.contains(where: { $0.namespace == PurgeList.namespace }) else { return }
        listRemovals.add(1, ordering: .sequentiallyConsistent)
        try records.read { snapshot in
            try blockWholeLedgers(from: snapshot) { affected.contains(PurgeList.scope(for: $0)) }
        }
    }

    /// Tells the next process whether it has to read the ledgers.
    func save(using writer: StoreWriter) throws {
        let isAnyBlocked: Bool = !all.isEmpty
        guard try writer.reader.read(Self.hasBlocklists) != isAnyBlocked else { return }
        try writer.purges.run(.metadata(Self.metadataKey, isAnyBlocked ? [1] : []))
    }

    private static func hasBlocklists(in snapshot: any RecordSnapshot) throws -> Bool {
        try snapshot.metadata(metadataKey)?.isEmpty == false
    }

    private func blockWholeLedgers(
        from snapshot: any RecordSnapshot, where isAffected: (Scope) -> Bool
    ) throws {
        for scope in try snapshot.scopes() where !scope.isBuiltIn && isAffected(scope) {
            set(
                try StoredLedger(of: scope, in: snapshot).value.allDots, for: scope,
                lossCount: lossCount)
        }
    }
}
