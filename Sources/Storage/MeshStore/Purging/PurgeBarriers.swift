// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import Synchronization

/// Holds each scope's barrier: the purged records that must not be accepted from peers again.
///
/// Normally the *purge lists*, which central servers write, name those records. Revoking such a
/// server removes its lists. The barrier then blocks everything in the `PurgeLedger`, this server's
/// local history of the lists, until the purger has compared the ledger with the remaining lists.
/// No stale value can enter meanwhile.
final class PurgeBarriers: Sendable {
    /// The name of a metadata value that is non-empty while any scope has a barrier.
    private static let metadataKey: String = "barriers"

    private let sets: Mutex<[Scope: DotSet]> = Mutex([:])
    private let listRemovals: Atomic<Int> = Atomic(0)

    init(_ snapshot: any RecordSnapshot) throws {
        if try Self.hasBarriers(in: snapshot) { try raise(from: snapshot) { _ in true } }
    }

    var all: [Scope: DotSet] { sets.withLock { $0 } }

    /// This changes whenever a revocation removes purge lists.
    var generation: Int { listRemovals.load(ordering: .sequentiallyConsistent) }

    /// Has no effect if lists were removed since `generation`, as the barrier may be incomplete.
    func set(_ barrier: DotSet, for scope: Scope, generation: Int) {
        sets.withLock {
            if generation == self.generation { $0[scope] = barrier.isEmpty ? nil : barrier }
        }
    }

    /// Call this after a commit and before the next transaction.
    func note(_ outcome: TransactionResult, in records: any RecordStore) throws {
        guard !outcome.revoked.isEmpty else { return }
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
