// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshReplication
package import MeshTrust

/// One thing that a transaction changes. A store applies changes in order and judges nothing.
///
/// What follows from them mechanically is the store's own: positions of the feed, marks of digest
/// leaves, sums over rows, counts of what is kept.
package enum Change: Sendable {
    /// A record comes: live, or superseded already and kept.
    case insert(NewRecord)
    /// A live record is superseded, and kept.
    case supersede(LogName, UInt64, by: Dot, UndoShare)
    /// A kept record is superseded by something else than before.
    case rekey(LogName, UInt64, by: Dot, UndoShare)
    /// A kept record lives again, as news of the feed.
    case revive(LogName, UInt64)
    /// A record goes. If it lived, followers of the feed are told that its key changed.
    case remove(LogName, UInt64)
    /// All records, commits and holes of a log from a sequence on go; followers are told likewise.
    case removePast(LogName, from: UInt64)
    /// A commit's header, signature, proof and parity are kept, in the place of what was there.
    indirect case commit(CommitHeader, Signature, CommitProof, LeafParity)
    /// A commit's header goes; its records are the business of other changes.
    case removeCommit(LogName, first: UInt64)
    /// A log ends here now; the header proves it.
    indirect case head(LogName, LogHead, CommitHeader, Signature)
    /// Nothing is left of a log.
    case removeLog(LogName)
    /// The identity of a record is written anew.
    case mend(LogName, UInt64, Digest)
    /// A place is lost: it is part of no digest until it was fetched again.
    case hole(LogName, UInt64)
    /// Whatever lives in a range is to be proven again: it is part of no digest until then.
    case doubt(LogName, ClosedRange<UInt64>)
    /// Places are there again.
    case filled(LogName, ClosedRange<UInt64>)
    /// A row that cannot be believed goes, by the store's own number.
    case discard(row: UInt64)
    /// Followers are told that a key changed, though nothing came that would tell them.
    case notice(KeyName)
    /// Headers of one log are kept as proof of how far an author has written, or that he wrote two
    /// things in one place: together, since one of two that contradict each other shows nothing.
    case evidence(LogName, [SignedHeader])
    /// No header of a log is kept as evidence any more: the log itself shows as much.
    case forgetEvidence(LogName)
    /// Something has lost its place. Its author notes each record that he writes again, by its
    /// identity; all others keep the commit for him, by its own, with what lived of it. Of two
    /// messages with parts of one commit, the store keeps all that is in either.
    indirect case loser(Digest, of: NodeID, CommitsMessage?)
    /// A commit that lost its place is deleted.
    case forgetLoser(Digest)
    /// The feed's notices up to a position are deleted.
    case forgetNotices(through: FeedPosition)
    /// A local value is stored under a name. It is never replicated.
    case mark(String, [UInt8])
    /// A revocation is known for good.
    indirect case revocation(Revocation)
    /// An answer is kept under its name.
    case answer(String, StoredAnswer)
    /// This node writes in another life from now on.
    case life(Life)
    /// The feed begins another epoch, and nobody goes on from an earlier one.
    case epoch([UInt8])
}

/// The keys of which a transaction changes what readers see.
package struct TouchedKeys: Sendable {
    /// Most keys that are named one by one.
    private static let namesMax = 64
    /// Any key may be touched.
    package static let unknown = TouchedKeys(areUnknown: true, touchesMesh: true)

    /// The keys, where all are known.
    package private(set) var names: Set<KeyName> = []
    /// Their scopes.
    package private(set) var scopes: Set<Scope> = []
    /// The scopes in which keys that are not named may be touched too.
    package private(set) var wholeScopes: Set<Scope> = []
    /// Those of `wholeScopes` in which records were removed or restored, and not just added.
    package private(set) var rewrittenScopes: Set<Scope> = []
    /// Whether any key may be touched.
    package private(set) var areUnknown = false
    /// Whether any is of the mesh's own namespaces, or may be.
    package private(set) var touchesMesh = false
    /// The keys that may hold a permanent record or its copy, however many other keys there are.
    package private(set) var permanent: Set<KeyName> = []
    private var lastWhole: Scope?

    mutating func add(_ scope: Scope, _ key: RecordKey) {
        if scope.isOfMesh,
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
        if scope.isOfMesh { touchesMesh = true }
    }

    /// Adds what a change may touch without naming it.
    mutating func add(_ change: Change) {
        guard change.touchesUnknownKeys else { return }
        switch change {
        case .revive(let log, _), .remove(let log, _), .removePast(let log, _),
            .removeLog(let log), .mend(let log, _, _):
            addAll(of: log.scope)
            rewrittenScopes.insert(log.scope)
        case .notice(let name): add(name.scope, name.key)
        default: (areUnknown, touchesMesh) = (true, true)
        }
    }
}

extension Change {
    /// Whether it may change what readers see of keys that it does not name.
    var touchesUnknownKeys: Bool {
        switch self {
        case .revive, .remove, .removePast, .removeLog, .mend, .discard, .notice, .epoch: true
        case .insert, .supersede, .rekey, .commit, .removeCommit, .head, .hole, .doubt, .filled,
            .evidence, .forgetEvidence, .loser, .revocation, .answer, .life, .forgetLoser,
            .forgetNotices, .mark:
            false
        }
    }
}

/// A record on its way into a store.
package final class NewRecord: Sendable {
    /// Its log.
    package let log: LogName
    /// Its place there.
    package let sequence: UInt64
    /// Its key.
    package let key: RecordKey
    /// Its identity.
    package let id: Digest
    /// Its bytes, as they were hashed.
    package let bytes: [UInt8]
    /// The merge kind of the policy under which it was written.
    package let merge: MergeKind
    /// What superseded it before it came; nil if it lives.
    package let superseded: (by: Dot, undo: UndoShare)?

    init(
        _ held: HeldVersion, of log: LogName, bytes: [UInt8],
        superseded: (by: Dot, undo: UndoShare)?
    ) {
        (self.log, self.bytes, self.superseded) = (log, bytes, superseded)
        (sequence, key, id, merge) = (held.dot.sequence, held.record.key, held.id, held.merge)
    }
}

/// What one trip to the store leads to.
package enum Step: Sendable {
    /// Apply these changes and tell more.
    case more([Change], Needs)
    /// Apply these changes, and that is all.
    case done([Change], Conclusion)
}

/// What a transaction leads to once it is durable.
package struct Conclusion: Sendable {
    /// One answer a job, in order.
    package var answers: [JobAnswer] = []
    /// Commits of this node, ready for peers.
    package var committed: [CommitsMessage] = []
    /// Nodes that came to be revoked.
    package var revoked: [Revocation] = []
    /// Whether records of revocations went with a fork of who had brought them.
    package var hasLostRevocations = false
    /// Whether policies may have changed.
    package var touchesPolicies = false
    /// The keys that readers see otherwise now.
    package var touched = TouchedKeys()
    /// How far the logs were extended.
    package var growth = LogGrowth()
    /// Whether more is kept than there is room for, so that a trim should follow.
    package var wantsTrim = false
    /// The life in which this node writes now.
    package var life: Life
    /// The epoch of the feed that began; nil if none did.
    package var epoch: [UInt8]?
    /// The last stamp that was given.
    package var stamp: HybridTime
    /// The input of the next transaction.
    package var deferredClaims: DeferredClaims = DeferredClaims()
    /// The input of the next transaction.
    package var historyGaps: HistoryGaps = HistoryGaps()
    /// The input of the next transaction.
    package var cache: RuleCache = RuleCache()
    package var findings: Findings = Findings()
    /// What was counted.
    package var counts = RuleCounts()
}

/// What the rules count, for metrics.
package struct RuleCounts: Hashable, Sendable {
    package var written = 0
    package var ingested = 0
    /// Changes that may have given a key a lifetime, or taken one away.
    package var lifetimeChanges = 0
    package var signatures = 0
    package var verifications = 0
    package var forks = 0
    package var rewritten = 0
    package var damaged = 0
    package var signedAgain = 0
    package var recordsRevoked = 0
    package var recordsRestored = 0
    package var undoDropped = 0
    package var losersDropped = 0
    package var contextsCut = 0
    package var sealed = 0
    package var logsForgotten = 0
    package var waiting = 0
    package var transferred = 0
    package var transfersRefused = 0
    package var retriesReconciled = 0
    package var retriesUnverified = 0
    package var purged = 0
    package var purgedRefused = 0

    /// Nothing was counted yet.
    package init() {}

    /// Adds what another transaction counted.
    package mutating func add(_ other: RuleCounts) {
        lifetimeChanges += other.lifetimeChanges
        written += other.written
        ingested += other.ingested
        signatures += other.signatures
        verifications += other.verifications
        forks += other.forks
        rewritten += other.rewritten
        damaged += other.damaged
        signedAgain += other.signedAgain
        recordsRevoked += other.recordsRevoked
        recordsRestored += other.recordsRestored
        undoDropped += other.undoDropped
        losersDropped += other.losersDropped
        contextsCut += other.contextsCut
        sealed += other.sealed
        logsForgotten += other.logsForgotten
        waiting += other.waiting
        transferred += other.transferred
        transfersRefused += other.transfersRefused
        retriesReconciled += other.retriesReconciled
        retriesUnverified += other.retriesUnverified
        purged += other.purged
        purgedRefused += other.purgedRefused
    }
}
