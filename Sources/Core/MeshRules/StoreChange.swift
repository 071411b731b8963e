// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshReplication
package import MeshTrust

/// One mutation that a transaction asks of the store, which applies them in order and unchecked.
///
/// The store maintains whatever can be derived from them: feed positions, stale digest leaves, row
/// checksums and quota usage. A record is *live* until another supersedes it. It is then retained
/// under a quota (`UndoShare`), so that it can be restored if its successor is revoked. A log
/// *forks* if two commits have the same sequence numbers; the *loser* has the higher hash. A
/// *notice* is a change feed entry for a key that has changed without a new record.
package enum StoreChange: Sendable {
    /// Inserts a record, which may be superseded already.
    case insert(NewRecord)
    /// Marks a live record as superseded.
    case supersede(LogName, UInt64, by: Dot, UndoShare)
    /// Changes which record supersedes a retained one.
    case setSuccessor(LogName, UInt64, by: Dot, UndoShare)
    /// Makes a superseded record live again, at a new feed position.
    case revive(LogName, UInt64)
    /// Deletes a record. If it was live, the feed reports that its key changed.
    case remove(LogName, UInt64)
    /// Deletes a log's records, commits and holes from a sequence number on, with feed notices.
    case removePast(LogName, from: UInt64)
    /// Inserts or replaces a commit, without its records.
    indirect case commit(CommitHeader, Signature, CommitProof, LeafParity)
    /// Deletes a commit, but not its records.
    case removeCommit(LogName, first: UInt64)
    /// Moves the head of a log. The signed header proves the new end.
    indirect case head(LogName, LogHead, CommitHeader, Signature)
    case removeLog(LogName)
    /// Rewrites the stored hash of a record whose bytes are intact.
    case repair(LogName, UInt64, Digest)
    /// Marks a record as lost. Digests omit it until it has been refetched.
    case hole(LogName, UInt64)
    /// Marks live records as lacking their commit. Digests omit them until it has been refetched.
    case unproven(LogName, ClosedRange<UInt64>)
    /// Clears `hole` and `unproven` for a range.
    case filled(LogName, ClosedRange<UInt64>)
    /// Deletes a corrupt row by the store's own row number.
    case discard(row: UInt64)
    /// Reports a key in the feed although it has no new record.
    case notice(KeyName)
    /// Stores headers that prove a fork, or how far an author has written. They are stored
    /// together, because one of two contradictory headers proves nothing.
    case evidence(LogName, [SignedHeader])
    /// Deletes a log's evidence, for example once the log itself proves as much.
    case forgetEvidence(LogName)
    /// Stores the loser of a fork under its hash. Its author stores only the hash of each record
    /// that it rewrites. Other nodes store the commit with its live records, to deliver it to the
    /// author. The store merges messages that carry different records of one commit.
    indirect case loser(Digest, of: NodeID, CommitsMessage?)
    /// Deletes a commit that lost a fork.
    case forgetLoser(Digest)
    /// Deletes the feed's notices up to a position.
    case forgetNotices(through: FeedPosition)
    /// Stores a local value under a name. It is never replicated.
    case metadata(String, [UInt8])
    /// Stores a revocation permanently.
    indirect case revocation(Revocation)
    case idempotencyEntry(String, IdempotencyEntry)
    /// Switches this node to a new writer generation.
    case generation(WriterGeneration)
    /// Begins a new feed epoch, which invalidates all earlier cursors.
    case epoch([UInt8])
}

/// The keys whose visible state a transaction changes.
package struct TouchedKeys: Sendable {
    /// Beyond this many keys, only their scopes are tracked.
    private static let namesMax = 64
    /// Any key may be touched.
    package static let unknown = TouchedKeys(areUnknown: true, touchesSystemScopes: true)

    package private(set) var names: Set<KeyName> = []
    package private(set) var scopes: Set<Scope> = []
    /// The scopes in which keys outside `names` may have changed too.
    package private(set) var wholeScopes: Set<Scope> = []
    /// Those of `wholeScopes` in which records were removed or restored, and not just added.
    package private(set) var rewrittenScopes: Set<Scope> = []
    /// Whether any key may be touched.
    package private(set) var areUnknown = false
    /// Whether a key of a system namespace may have changed.
    package private(set) var touchesSystemScopes = false
    /// All touched keys that may hold a `PermanentRecord` or its copy. `namesMax` does not apply.
    package private(set) var permanent: Set<KeyName> = []
    private var lastWhole: Scope?

    mutating func add(_ scope: Scope, _ key: RecordKey) {
        if scope.isBuiltIn,
            let prefix = CopyCodec.keyPrefix(in: scope) ?? PermanentRecord.Kind(scope)?.keyPrefix,
            key.utf8.starts(with: prefix)
        {
            permanent.insert(KeyName(scope: scope, key: key))
        }
        guard names.count < Self.namesMax else { return addAll(of: scope) }
        names.insert(KeyName(scope: scope, key: key))
        note(scope)
    }

    mutating func addAll(of scope: Scope) {
        if scope == lastWhole { return }
        lastWhole = scope
        wholeScopes.insert(scope)
        note(scope)
    }

    private mutating func note(_ scope: Scope) {
        scopes.insert(scope)
        if scope.isBuiltIn { touchesSystemScopes = true }
    }

    /// Adds what a change may touch without naming it.
    mutating func add(_ change: StoreChange) {
        guard change.touchesUnknownKeys else { return }
        switch change {
        case .revive(let log, _), .remove(let log, _), .removePast(let log, _),
            .removeLog(let log), .repair(let log, _, _):
            addAll(of: log.scope)
            rewrittenScopes.insert(log.scope)
        case .notice(let name): add(name.scope, name.key)
        default: (areUnknown, touchesSystemScopes) = (true, true)
        }
    }
}

extension StoreChange {
    /// Whether the change can alter the visible state of keys that `Workspace` has not listed.
    var touchesUnknownKeys: Bool {
        switch self {
        case .revive, .remove, .removePast, .removeLog, .repair, .discard, .notice, .epoch: true
        case .insert, .supersede, .setSuccessor, .commit, .removeCommit, .head, .hole, .unproven,
            .filled,
            .evidence, .forgetEvidence, .loser, .revocation, .idempotencyEntry, .generation,
            .forgetLoser,
            .forgetNotices, .metadata:
            false
        }
    }
}

/// A record for the store to insert.
package final class NewRecord: Sendable {
    package let log: LogName
    package let sequence: UInt64
    package let key: RecordKey
    package let id: Digest
    /// The encoded record, whose hash is `id`.
    package let bytes: [UInt8]
    /// The merge kind of the policy under which it was written.
    package let merge: MergeKind
    /// The record that had superseded it before it arrived; nil if it is live.
    package let superseded: (by: Dot, undo: UndoShare)?

    init(
        _ held: HeldVersion, of log: LogName, bytes: [UInt8],
        superseded: (by: Dot, undo: UndoShare)?
    ) {
        (self.log, self.bytes, self.superseded) = (log, bytes, superseded)
        (sequence, key, id, merge) = (held.dot.sequence, held.record.key, held.id, held.merge)
    }
}
