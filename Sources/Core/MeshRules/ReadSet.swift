// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshReplication
package import MeshTrust

package struct KeyName: Hashable, Sendable {
    package let scope: Scope
    package let key: RecordKey

    package init(scope: Scope, key: RecordKey) {
        self.scope = scope
        self.key = key
    }

    /// Hashes the key alone: a transaction names many keys and few scopes.
    package func hash(into hasher: inout Hasher) { hasher.combine(key) }
}

/// The stored commits of a revoked node's log that the revocation does not list as valid.
package struct UnlistedCommits: Sendable {
    package let commits: [CommitHeader]
    /// The log's last header, if it is unlisted.
    package let end: CommitHeader?
    /// The log's stored proofs of a fork or its length, less the unlisted ones; nil if unchanged.
    package let evidence: [SignedHeader]?

    package init(commits: [CommitHeader], end: CommitHeader?, evidence: [SignedHeader]?) {
        self.commits = commits
        self.end = end
        self.evidence = evidence
    }
}

/// The stored commits on either side of a sequence number that no stored commit covers.
package struct CommitGap: Sendable {
    /// The last commit that begins before the gap.
    package let before: CommitHeader?
    /// The first commit that begins after the gap.
    package let after: CommitHeader?

    package init(before: CommitHeader?, after: CommitHeader?) {
        self.before = before
        self.after = after
    }
}

/// Stored data that a read found to be corrupt, and therefore left out of its results.
package enum CorruptItem: Hashable, Sendable {
    /// A record that does not match its hash, or is missing although its commit lists it.
    case record(LogName, UInt64)
    /// A row whose log and sequence number cannot be trusted, by the store's own row number.
    case row(UInt64)
    /// The header, signature or proof of the commit with these sequence numbers.
    case commit(LogName, ClosedRange<UInt64>)
    /// The stored head of a log.
    case head(LogName)

    /// The affected log; nil if it is unknown.
    package var log: LogName? {
        switch self {
        case .record(let log, _), .commit(let log, _), .head(let log): log
        case .row: nil
        }
    }
}

/// The reads that a transaction needs next, batched so that they take one database round trip.
///
/// A record is *live* until another supersedes it. It is then retained for a while, so that it can
/// be restored if its successor is revoked. An *undo share* is the quota for the retained records
/// of one author that one node has superseded. A *family* is one node's logs in one scope. A log
/// *forks* if two commits have the same sequence numbers; the *loser* has the higher hash.
package struct ReadSet: Sendable {
    /// Live versions of keys.
    package var keys: Set<KeyName> = []
    /// Log heads. The store adds those of all nodes that the versions of `keys` refer to.
    package var families: Set<LogFamilyID> = []
    /// Commits that overlap ranges of a log, with their rows.
    package var commits: [LogName: [ClosedRange<UInt64>]] = [:]
    /// The same commits, without their rows.
    package var proofs: [LogName: [ClosedRange<UInt64>]] = [:]
    /// Records, live or not, in ranges of a log and in the requested commits that overlap them.
    package var records: [LogName: [ClosedRange<UInt64>]] = [:]
    /// The last stored commit of each log, and the log's last header.
    package var lastCommits: Set<LogName> = []
    /// The commits on either side of sequence numbers.
    package var gaps: [LogName: Set<UInt64>] = [:]
    package var certificates: Set<NodeID> = []
    /// Every log of a node, in whatever scope.
    package var logsOf: Set<NodeID> = []
    /// Logs to test for having no record, live or superseded.
    package var emptyLogs: Set<LogName> = []
    /// The commits in revoked nodes' logs that are missing from their inventories.
    package var unlisted: Set<LogName> = []
    /// The inventories (lists of commits that remain valid) of revoked nodes' logs.
    package var inventories: Set<LogName> = []
    /// The retained records that a range of a log has superseded.
    package var undo: [LogName: ClosedRange<UInt64>] = [:]
    /// All retained superseded records of a node.
    package var superseded: Set<LogFamilyID> = []
    /// Whether to read the usage of each undo share.
    package var undoShares = false
    /// How many of the oldest superseded records to read from each share.
    package var oldest: [UndoShare: Int] = [:]
    /// How many live records to read whose commit is lost, so that they can be rewritten. Counters
    /// are left out, as increments would count twice if their server returned with the originals.
    package var unproven = 0
    /// Idempotency entries, by name.
    package var idempotency: Set<String> = []
    /// Values that `StoreChange.metadata` has stored.
    package var metadata: Set<String> = []
    /// Whether to read the oldest idempotency entry of this server's own clients.
    package var oldestOwnEntry = false
    /// Hashes of commits or records to look up among the known losers of forks.
    package var losers: Set<Digest> = []

    package init() {}

    package static func certificates(of node: NodeID) -> ReadSet {
        var reads = ReadSet()
        reads.certificates = [node]
        return reads
    }
}

/// The results of a `ReadSet`, under the same names. Corrupt data appears only in `corruption`.
package struct ReadResults: Sendable {
    /// Live versions of keys, in any order.
    package var keys: [KeyName: [HeldVersion]] = [:]
    package var families: [LogFamilyID: LogFamily] = [:]
    /// In ascending order.
    package var commits: [LogName: [HeldCommit]] = [:]
    /// In ascending order.
    package var records: [LogName: [(held: HeldVersion, isLive: Bool)]] = [:]
    package var lastCommits: [LogName: HeldCommit] = [:]
    /// The last header of each log in `ReadSet.lastCommits`.
    package var ends: [LogName: (header: CommitHeader, signature: Signature)] = [:]
    package var gaps: [LogName: [CommitGap]] = [:]
    /// Certificates, the newest first.
    package var certificates: [NodeID: [Certificate]] = [:]
    /// The logs of nodes, with their frontiers.
    package var logsOf: [NodeID: [LogName: UInt64]] = [:]
    package var emptyLogs: Set<LogName> = []
    /// A log has an inventory only if all its lists have arrived.
    package var inventories: [LogName: Inventory] = [:]
    package var unlisted: [LogName: UnlistedCommits] = [:]
    package var undo: [LogName: [ScopedVersion]] = [:]
    package var superseded: [LogFamilyID: [ScopedVersion]] = [:]
    /// Within each share, the oldest comes first.
    package var oldest: [SupersededRow] = []
    package var unproven: [ScopedVersion] = []
    /// Always read.
    package var undoUsage: [UndoClass: UndoUsage] = [:]
    package var undoShares: [UndoShare: UndoUsage] = [:]
    package var idempotency: [String: IdempotencyEntry] = [:]
    package var metadata: [String: [UInt8]] = [:]
    /// Nil as long as none of these entries has been evicted.
    package var oldestOwnEntry: IdempotencyEntry?
    /// For a losing commit, the offsets of the records that are retained for its author. For a
    /// record that this node has rewritten, the set is empty.
    package var losers: [Digest: Set<Int>] = [:]
    /// All known revocations. Always read.
    package var revoked = RevokedLogs()
    /// The corrupt data that the reads encountered.
    package var corruption: Set<CorruptItem> = []

    package init() {}
}

/// The stored response to a request with an idempotency key, which is replayed to a retry.
package struct IdempotencyEntry: Sendable {
    /// Begins the names of entries that were derived from a neighbouring server's records.
    package static let neighbourPrefix = "~"

    /// The hash of the request.
    package let request: Digest
    package let receipts: [Receipt]
    /// Nil for an entry that release 0.1.0 stored, or that was derived from its records.
    package let trace: RequestTrace?

    package init(request: Digest, receipts: [Receipt], trace: RequestTrace? = nil) {
        self.trace = trace
        self.request = request
        self.receipts = receipts
    }
}
