// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import Synchronization

/// Each scope's fallback blocklist of purged records, which must not be accepted from peers again.
///
/// A blocklist is normally empty, because the centre's replicated *purge lists* name those records.
/// But revoking a central server can remove its lists. Before the next transaction, the blocklist
/// is then filled from the `PurgeLedger`, this server's local history of the lists. The background
/// `Purger` later narrows it to the records that still need blocking.
final class PurgeBarriers: Sendable {
    /// Names a metadata value that is non-empty while any scope has a blocklist ("barrier").
    private static let metadataKey: String = "barriers"

    private let sets: Mutex<[Scope: DotSet]> = Mutex([:])
    private let listRemovals: Atomic<Int> = Atomic(0)

    init(_ snapshot: any RecordSnapshot) throws {
        if try Self.hasBarriers(in: snapshot) { try raise(from: snapshot) { _ in true } }
    }

    var all: [Scope: DotSet] { sets.withLock { $0 } }

    /// How many transactions have lost purge lists to a revocation.
    var generation: Int { listRemovals.load(ordering: .sequentiallyConsistent) }

    /// Does nothing if more lists were lost since the caller read `lossCount`: its set is outdated.
    func set(_ barrier: DotSet, for scope: Scope, generation: Int) {
        sets.withLock {
            if generation == self.generation { $0[scope] = barrier.isEmpty ? nil : barrier }
        }
    }

    /// Call this after a commit and before the next transaction.
    func note(_ outcome: TransactionResult, in records: any RecordStore) throws {
        guard !outcome.revoked.isEmpty else { return }
        // A revocation reports the scopes that it has changed, rather than single keys.
        let affected: Set<Scope> = outcome.touched.wholeScopes
        guard affected.contains(where: { $0.namespace == PurgeList.namespace }) else { return }
        listRemovals.add(1, ordering: .sequentiallyConsistent)
        try records.read { snapshot in
            try raise(from: snapshot) { affected.contains(PurgeList.scope(for: $0)) }
        }
    }

    /// Tells the next process whether it has to read the ledgers.
    func save(using writer: StoreWriter) throws {
        let isRaised: Bool = !all.isEmpty
        guard try writer.reader.read(Self.hasBarriers) != isRaised else { return }
        try writer.purges.run(.metadata(Self.metadataKey, isRaised ? [1] : []))
    }

    private static func hasBarriers(in snapshot: any RecordSnapshot) throws -> Bool {
        try snapshot.metadata(metadataKey)?.isEmpty == false
    }

    private func raise(from snapshot: any RecordSnapshot, where isAffected: (Scope) -> Bool) throws
    {
        for scope in try snapshot.scopes() where !scope.isBuiltIn && isAffected(scope) {
            set(
                try StoredLedger(of: scope, in: snapshot).value.entries, for: scope,
                generation: generation)
        }
    }
}
