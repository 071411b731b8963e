// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshReplication
package import MeshTrust

/// One mutation that a transaction asks of the store, which applies them in order and unchecked.
///
/// The store maintains whatever can be derived from them: change feed positions, anti-entropy
/// digests, row checksums and quota usage. In the payloads, a `LogName` followed by a `UInt64`
/// identifies a record by its log and sequence number.
package enum StoreChange: Sendable {
    /// Inserts a record, which may be superseded already.
    case insert(NewRecord)
    /// Marks a live record as superseded. It is retained under a quota (`UndoBucket`), so that it
    /// can be restored if its successor is revoked.
    case supersede(LogName, UInt64, by: Dot, UndoBucket)
    /// Changes which record supersedes a retained one.
    case setSuccessor(LogName, UInt64, by: Dot, UndoBucket)
    /// Makes a superseded record live again, at a new feed position.
    case revive(LogName, UInt64)
    /// Deletes a record. If it was live, the feed reports that its key changed.
    case remove(LogName, UInt64)
    /// Deletes a log's records, commits and corruption marks from a sequence number on. The feed
    /// reports the keys that change.
    case truncateLog(LogName, from: UInt64)
    /// Inserts or replaces a commit, without its records.
    indirect case storeCommit(CommitHeader, Signature, CommitProof, LeafParity)
    /// Deletes a commit, but not its records.
    case removeCommit(LogName, first: UInt64)
    /// Moves the head of a log. The signed header proves the new end.
    indirect case setHead(LogName, LogHead, CommitHeader, Signature)
    case removeLog(LogName)
    /// Rewrites the stored hash of a record whose bytes are intact.
    case repairHash(LogName, UInt64, Digest)
    /// Marks a record as lost. Anti-entropy treats the record as absent until it is refetched.
    case markMissing(LogName, UInt64)
    /// Marks live records whose signed commit is lost. Anti-entropy treats the records as absent.
    case markUnsigned(LogName, ClosedRange<UInt64>)
    /// Undoes `markMissing` and `markUnsigned` for a range.
    case markRepaired(LogName, ClosedRange<UInt64>)
    /// Deletes a corrupt row by the store's own row number.
    case removeCorrupt(row: UInt64)
    /// Adds a *notice* to the feed: an entry for a key that has changed without a new record.
    case reportKeyChange(KeyName)
    /// Stores headers that prove how far an author has written, or that it has signed two commits
    /// with the same sequence numbers (a fork). A fork's headers must be stored together.
    case storeEvidence(LogName, [SignedHeader])
    /// Deletes the headers saved by `storeEvidence`, for example once their commits have arrived.
    case removeEvidence(LogName)
    /// Remembers the discarded commit of a fork, whose author has to write its records again.
    ///
    /// At the author, this stores the hash of a record and no message, so that each record is
    /// rewritten only once. At any other node, it stores the commit's hash and its live records,
    /// for delivery to the author. The store merges messages with different records of one commit.
    indirect case storeLosingCommit(Digest, of: NodeID, CommitsMessage?)
    case removeLosingCommit(Digest)
    case removeFeedNotices(of: Scope?, through: FeedPosition)
    /// Stores a local value under a name. It is never replicated.
    case setMetadata(String, [UInt8])
    indirect case storeRevocation(Revocation)
    case storeIdempotencyEntry(String, IdempotencyEntry)
    case beginGeneration(WriterGeneration)
    /// Ends the feed's epoch at its last position. Without the earlier epochs, no cursor is valid.
    case beginFeedEpoch([UInt8], keepsEarlier: Bool)
}

/// The keys whose visible state a transaction changes.
package struct TouchedKeys: Sendable {
    /// Beyond this many keys, only their scopes are tracked.
    private static let keysMax = 64
    package static let unknown = TouchedKeys(areUnknown: true, touchesSystemScopes: true)

    package private(set) var keys: Set<KeyName> = []
    package private(set) var scopes: Set<Scope> = []
    /// The scopes in which keys outside `keys` may have changed too.
    package private(set) var wholeScopes: Set<Scope> = []
    /// The subset of `wholeScopes` in which records were removed or restored, not just added.
    package private(set) var rewrittenScopes: Set<Scope> = []
    /// Whether any key of any scope may have changed.
    package private(set) var areUnknown = false
    package private(set) var touchesSystemScopes = false
    /// The keys of system records that must never be lost (`PermanentRecord`), and of their
    /// backups. `keysMax` does not limit this set.
    package private(set) var permanentKeys: Set<KeyName> = []
    /// The latest addition to `wholeScopes`, which saves hashing it again for each record.
    private var lastWholeScope: Scope?

    mutating func add(_ scope: Scope, _ key: RecordKey) {
        if scope.isBuiltIn,
            let prefix = CopyCodec.keyPrefix(in: scope) ?? PermanentRecord.Kind(scope)?.keyPrefix,
            key.utf8.starts(with: prefix)
        {
            permanentKeys.insert(KeyName(scope: scope, key: key))
        }
        guard keys.count < Self.keysMax else { return addAll(of: scope) }
        keys.insert(KeyName(scope: scope, key: key))
        addScope(scope)
    }

    mutating func addAll(of scope: Scope) {
        if scope == lastWholeScope { return }
        lastWholeScope = scope
        wholeScopes.insert(scope)
        addScope(scope)
    }

    private mutating func addScope(_ scope: Scope) {
        scopes.insert(scope)
        if scope.isBuiltIn { touchesSystemScopes = true }
    }

    /// Adds the keys that a change may affect. Most changes name only a log, so its whole scope
    /// counts as touched. `Workspace` itself adds the keys of inserted and superseded records.
    mutating func add(_ change: StoreChange) {
        switch change {
        case .revive(let log, _), .remove(let log, _), .truncateLog(let log, _),
            .removeLog(let log), .repairHash(let log, _, _):
            addAll(of: log.scope)
            rewrittenScopes.insert(log.scope)
        case .reportKeyChange(let name): add(name.scope, name.key)
        case .removeCorrupt, .beginFeedEpoch: (areUnknown, touchesSystemScopes) = (true, true)
        case .insert, .supersede, .setSuccessor, .storeCommit, .removeCommit, .setHead,
            .markMissing, .markUnsigned, .markRepaired, .storeEvidence, .removeEvidence,
            .storeLosingCommit, .storeRevocation, .storeIdempotencyEntry, .beginGeneration,
            .removeLosingCommit, .removeFeedNotices, .setMetadata:
            break
        }
    }
}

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
    package let superseded: (by: Dot, undo: UndoBucket)?

    init(
        _ version: RecordVersion, of log: LogName, bytes: [UInt8],
        superseded: (by: Dot, undo: UndoBucket)?
    ) {
        (self.log, self.bytes, self.superseded) = (log, bytes, superseded)
        (sequence, key, id, merge) = (
            version.dot.sequence, version.record.key, version.id, version.merge
        )
    }
}
