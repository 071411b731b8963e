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
package struct RevokedCommits: Sendable {
    package let commits: [CommitHeader]
    /// The log's last header, if it is revoked too.
    package let lastHeader: CommitHeader?
    /// The headers that remain valid, out of the headers stored as proof of the log's length or of
    /// a fork. Nil if no stored header has to be removed.
    package let validEvidence: [SignedHeader]?
}

/// The stored commits on either side of a sequence number that no stored commit covers.
package struct CommitGap: Sendable {
    package let before: CommitHeader?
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
    case head(LogName)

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
/// be restored if its successor is revoked. To limit that storage fairly, superseded records are
/// counted in *undo buckets*, by their author and the node that superseded them.
package struct ReadSet: Sendable {
    /// Even if each is an object with all its fields, this many keys are cheap enough to read.
    static let keysPerStep: Int = 128

    /// Live versions of keys.
    package var keys: Set<KeyName> = []
    /// The keys of each large request, which a store reads like `keys`, through `readBatches`.
    private var batches: [[KeyName]] = []
    /// The heads of all logs of one node in one scope. The store also reads them for every node to
    /// which a version of `keys` refers.
    package var logsByNode: Set<NodeLogsID> = []
    /// Commits that overlap ranges of a log, with their rows.
    package var commits: [LogName: [ClosedRange<UInt64>]] = [:]
    package var commitsWithoutRows: [LogName: [ClosedRange<UInt64>]] = [:]
    /// Records, live or not, in ranges of a log and in the requested commits that overlap them.
    package var records: [LogName: [ClosedRange<UInt64>]] = [:]
    /// The last stored commit of each log, and the log's last header.
    package var lastCommits: Set<LogName> = []
    /// The commits on either side of sequence numbers.
    package var commitGaps: [LogName: Set<UInt64>] = [:]
    package var certificates: Set<NodeID> = []
    package var allLogsOfNodes: Set<NodeID> = []
    /// Logs to test for having no record, live or superseded.
    package var emptyLogs: Set<LogName> = []
    /// Revoked nodes' logs in which to find the commits that are no longer valid.
    package var revokedCommits: Set<LogName> = []
    /// The inventories (lists of commits that remain valid) of revoked nodes' logs.
    package var inventories: Set<LogName> = []
    /// The retained records that a range of a log has superseded.
    package var supersededByRange: [LogName: ClosedRange<UInt64>] = [:]
    package var supersededOfNode: Set<NodeLogsID> = []
    package var undoBucketUsage = false
    /// How many of the oldest superseded records to read from each bucket.
    package var oldestSuperseded: [UndoBucket: Int] = [:]
    /// How many live records to read whose signed commit is lost, so that they can be rewritten.
    /// Counters are left out: if the lost commit turned up again, an increment would count twice.
    package var unsignedRecordsMax = 0
    package var idempotencyEntries: Set<String> = []
    /// Local values that earlier transactions have stored, by name.
    package var metadata: Set<String> = []
    /// Whether to read the oldest idempotency entry of this server's own clients.
    package var oldestIdempotencyEntry = false
    /// Hashes to look up among the commits and records that lost a fork. A log forks if its author
    /// signs two commits for one sequence number, and the higher hash loses.
    package var losingCommits: Set<Digest> = []

    package init() {}

    package static func certificates(of node: NodeID) -> ReadSet {
        var reads = ReadSet()
        reads.certificates = [node]
        return reads
    }

    mutating func add(keysOfRequest names: [KeyName]) {
        guard names.count > Self.keysPerStep else { return keys.formUnion(names) }
        var seen: Set<KeyName> = Set(minimumCapacity: names.count)
        batches.append(names.filter { seen.insert($0).inserted })
    }

    /// Reads the keys of large requests in steps, and gives up on one whose keys hold too much. The
    /// transaction refuses or postpones that request.
    ///
    /// - Parameter read: Adds keys to the results, and returns the versions of at least these.
    package func readBatches(_ read: ([KeyName]) throws -> [KeyName: [RecordVersion]]) rethrows {
        for batch in batches {
            var rest: ArraySlice<KeyName> = batch[...]
            var weight: Int = 0
            while !rest.isEmpty, weight <= WriteCost.recordsReadMax {
                let names: [KeyName] = Array(rest.prefix(Self.keysPerStep))
                let versions: [KeyName: [RecordVersion]] = try read(names)
                for name in names { weight += WriteCost.weight(of: versions[name] ?? []) }
                rest = rest.dropFirst(names.count)
            }
        }
    }
}

/// The results of a `ReadSet`, under the same names. Corrupt data appears only in `corruption`.
package struct ReadResults: Sendable {
    /// Live versions of keys, in any order.
    package var keys: [KeyName: [RecordVersion]] = [:]
    package var logsByNode: [NodeLogsID: NodeLogs] = [:]
    /// In ascending order.
    package var commits: [LogName: [StoredCommit]] = [:]
    /// In ascending order.
    package var records: [LogName: [(version: RecordVersion, isLive: Bool)]] = [:]
    package var lastCommits: [LogName: StoredCommit] = [:]
    /// The last header of each log in `ReadSet.lastCommits`.
    package var lastHeaders: [LogName: (header: CommitHeader, signature: Signature)] = [:]
    package var commitGaps: [LogName: [CommitGap]] = [:]
    /// Certificates, the newest first.
    package var certificates: [NodeID: [Certificate]] = [:]
    /// Each node's logs, with their last sequence numbers.
    package var allLogsOfNodes: [NodeID: [LogName: UInt64]] = [:]
    package var emptyLogs: Set<LogName> = []
    /// An inventory may span several records, and is absent until all of them have arrived.
    package var inventories: [LogName: Inventory] = [:]
    package var revokedCommits: [LogName: RevokedCommits] = [:]
    package var supersededByRange: [LogName: [ScopedVersion]] = [:]
    package var supersededOfNode: [NodeLogsID: [ScopedVersion]] = [:]
    /// Within each bucket, the oldest comes first.
    package var oldestSuperseded: [SupersededRow] = []
    package var unsignedRecords: [ScopedVersion] = []
    /// Always read.
    package var undoClassUsage: [UndoClass: UndoUsage] = [:]
    package var undoBucketUsage: [UndoBucket: UndoUsage] = [:]
    package var idempotencyEntries: [String: IdempotencyEntry] = [:]
    /// How many requested entries are stored but cannot be decoded. Their retries go unrecognised.
    package var unreadableIdempotencyEntries: Int = 0
    package var metadata: [String: [UInt8]] = [:]
    /// Shows how far back retries are recognised. It is nil until the store has had to evict an
    /// idempotency entry of this server's own clients.
    package var oldestIdempotencyEntry: IdempotencyEntry?
    /// For a commit that lost a fork, the offsets of the records that are kept for its author to
    /// write again. For a record that this node has written again, the set is empty.
    package var losingCommits: [Digest: Set<Int>] = [:]
    /// All known revocations. Always read.
    package var revokedLogs = RevokedLogs()
    package var corruption: Set<CorruptItem> = []

    package init() {}
}

/// The stored response to a request with an idempotency key, which is replayed to a retry.
package struct IdempotencyEntry: Sendable {
    /// Marks the entry of a request that was applied by another server with the same clients.
    package static let neighbourPrefix = "~"

    package let requestHash: Digest
    package let receipts: [Receipt]
    /// Nil if version 0.1.0 stored the entry, or wrote the records from which it was built.
    package let attempts: RequestAttempts?

    package init(requestHash: Digest, receipts: [Receipt], attempts: RequestAttempts? = nil) {
        self.attempts = attempts
        self.requestHash = requestHash
        self.receipts = receipts
    }
}
