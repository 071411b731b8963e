// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshReplication
package import MeshRules
package import MeshTrust

/// One entry of the change feed.
package enum FeedEntry: Sendable {
    /// A version became live.
    case added(Scope, RecordVersion, at: FeedPosition)
    /// A key lost versions without a successor, for example by a revocation, a fork or corruption.
    case removed(KeyName, at: FeedPosition)

    package var position: FeedPosition {
        switch self {
        case .added(_, _, let position), .removed(_, let position): position
        }
    }
}

/// Where a read in key order begins, and its direction.
package enum KeyBound {
    /// Ascending, including this key.
    case from([UInt8])
    /// Descending, excluding this key.
    case before([UInt8])

    /// The bound that continues in the same direction beyond a key.
    package func past(_ key: [UInt8]) -> KeyBound {
        if case .from = self { .from(key + [0]) } else { .before(key) }
    }
}

/// A consistent view of a store. Reads omit corrupt rows, and add them to `corruptItems`.
///
/// Each node writes a log of signed commits per scope (a namespace at one site, at a group or
/// everywhere). It starts new logs from time to time, usually after a reboot, and then counts as a
/// new `Author`. A record is live until another supersedes it.
///
/// Old logs would pile up, so a node lists their last sequence numbers (frontiers) in a special
/// log, a *lineage summary*. A listed log can be dropped once it has no live records.
package protocol RecordSnapshot: RecordIndex {
    var mesh: MeshID { get }

    /// Caches the lists of commits that remain valid in the logs of revoked nodes.
    var inventories: InventoryCache { get }

    /// Performs a batch of reads for the storage rules.
    func fetch(_ reads: ReadSet) throws -> ReadResults

    /// The live versions of a key, with their feed positions.
    func versions(of key: KeyName) throws -> [(version: RecordVersion, position: FeedPosition)]

    /// Whether a key has several live versions. It reads no value.
    func hasSiblings(_ key: KeyName) throws -> Bool

    /// Visits a scope's live rows in key order until `visit` returns false. It may leave out keys
    /// whose live records are all tombstones. Readers use it through `KeyCursor`.
    func liveRows(in scope: Scope, _ bound: KeyBound, visit: (VerifiedRow) throws -> Bool) throws

    /// Keys of a scope that have live versions, in ascending order from `start`.
    func keys(in scope: Scope, from start: [UInt8], including: Bool, limit: Int) throws -> [[UInt8]]

    /// Like `keys(in:from:including:limit:)`, with the live versions of each key.
    func states(
        in scope: Scope, from start: [UInt8], including: Bool, limit: Int
    ) throws -> [(key: [UInt8], versions: [(version: RecordVersion, position: FeedPosition)])]

    /// Keys after `start` that have several live versions, in ascending order.
    ///
    /// - Parameter limit: the number of keys to examine, whether or not they match.
    /// - Returns: the keys, and the next call's `start`, which is nil at the end.
    func keysWithSiblings(
        in scope: Scope, after start: [UInt8], limit: Int
    ) throws -> (keys: [[UInt8]], next: [UInt8]?)

    /// The heads of a scope's logs, the most recently discovered first. It omits lineage summaries
    /// and the summarised logs that have no live records. See also `head(of:)`.
    func heads(in scope: Scope, limit: Int) throws -> [(log: LogName, head: LogHead)]

    /// The head of one log. Its list of the node's earlier logs (`lineage`) is left empty.
    func head(of log: LogName) throws -> LogHead

    /// The live records of a log after a sequence number, ascending.
    func liveRecords(
        of log: LogName, after sequence: UInt64, limit: Int
    ) throws -> [(version: RecordVersion, position: FeedPosition)]

    /// Like `liveRecords`, but it reads no value, and omits the records that are in no digest.
    func liveIDs(
        of log: LogName, after sequence: UInt64, limit: Int
    ) throws -> [(sequence: UInt64, id: Digest)]

    /// The last sequence number of each log that the scope's lineage summaries list.
    func summarisedLogs(in scope: Scope) throws -> [Author: UInt64]

    /// The earliest feed position among a log's live records after a sequence number.
    ///
    /// - Parameter limit: the number of records to examine.
    /// - Returns: the position, or nil if there are no such records, and the number examined.
    func firstFeedPosition(
        of log: LogName, after sequence: UInt64, limit: Int
    ) throws -> (position: FeedPosition?, count: Int)

    /// Entries of the feed after a position, in order. A page may end early once it has
    /// `StoreLimits.pageBytes` of values, so only an empty one marks the end.
    func feed(after position: FeedPosition, limit: Int) throws -> [FeedEntry]

    /// The entries that still have these ascending positions. The page may end early, as above.
    func feed(at positions: [FeedPosition]) throws -> [FeedEntry]

    /// The positions of the feed's entries for a range of keys, in any order. It reads no value.
    func feedPositions(
        in scope: Scope, from low: [UInt8], before high: [UInt8], limit: Int
    ) throws -> [FeedPosition]

    /// Every scope that may have entries in the feed, even if its logs are gone.
    func feedScopes() throws -> [Scope]

    /// Validates a consumer's cursor. Each start, and some repairs, begin a new epoch of the feed.
    /// Returns nil if the epoch is unknown or ends earlier, or if the cursor's entry was lost.
    func resume(_ position: FeedPosition, of epoch: [UInt8]) throws -> FeedPosition?

    /// The commits of a log that end after a sequence number, ascending and without their rows.
    ///
    /// - Returns: the commits, and the next call's `sequence`, which is nil at the end.
    func commits(
        of log: LogName, after sequence: UInt64, limit: Int
    ) throws -> (commits: [StoredCommit], next: UInt64?)

    /// The commit that contains a sequence number, without its rows.
    func commit(of log: LogName, containing sequence: UInt64) throws -> StoredCommit?

    /// Records of a range of a log, ascending.
    func rows(of log: LogName, in range: ClosedRange<UInt64>) throws -> [StoredRow]

    /// Where a log ends, and the header that proves it.
    func end(
        of log: LogName
    ) throws -> (frontier: UInt64, header: CommitHeader, signature: Signature)?

    /// Pages through all commits, without their rows, for the background integrity check (scrub).
    ///
    /// - Returns: the commits, and the next cursor, which is nil at the end.
    func commits(
        afterScrub cursor: ScrubCursor, limit: Int
    ) throws -> (commits: [StoredCommit], next: ScrubCursor?)

    /// The number of known records in each scope, including superseded ones. This is the sum of the
    /// frontiers of its logs, including those that only lineage summaries list.
    func knownCounts() throws -> [Scope: UInt64]

    /// The number of live records in a scope, including tombstones.
    func liveCount(in scope: Scope) throws -> Int

    /// The number of lost records that must be fetched again. A nil scope means all scopes.
    func lostRecordCount(in scope: Scope?) throws -> Int

    /// The first lost records of a log that are absent, or unsigned and superseded, ascending.
    func holes(in log: LogName, limit: Int) throws -> [UInt64]

    /// The logs for which `evidence(of:)` has headers. A nil scope means all scopes.
    func logsWithEvidence(in scope: Scope?) throws -> [LogName]

    /// Signed headers that prove a log's length, or that it has forked.
    func evidence(of log: LogName) throws -> [(header: CommitHeader, signature: Signature)]

    func nodesWithLosingCommits() throws -> [NodeID]

    /// A node's commits that lost a fork, in order of arrival. They are retained so that the node
    /// can rewrite their records. The message of a corrupt one is nil.
    ///
    /// - Parameter number: the last number of the previous page, or 0.
    func losingCommits(
        of node: NodeID, after number: UInt64, limit: Int
    ) throws -> [(number: UInt64, message: CommitsMessage?)]

    func certificates() throws -> [Certificate]

    /// Every stored revocation that is still valid.
    func revocations() throws -> [Revocation]

    /// The nodes whose certificates are all signed by retired keys.
    func retiredNodes() throws -> [NodeID]

    func retiredCertificates() throws -> [Certificate]

    /// A value of local metadata, which is written in the same transactions as the records.
    func metadata(_ name: String) throws -> [UInt8]?

    /// Pages through the feed's `.removed` entries, in one scope or in all. Takes the first `limit`
    /// at or before `position`, and returns the position of each scope's last one.
    func lastRemovals(of scope: Scope?, through position: FeedPosition, limit: Int) throws
        -> [Scope: FeedPosition]

    func byteCount() throws -> Int

    /// The corruption that this snapshot's reads have found so far.
    var corruptItems: Set<CorruptItem> { get }

    /// The records that this snapshot has read so far, each by its `ReadMeter.weight`.
    var recordsRead: Int { get }
}

/// The scrubber's position among the stored commits.
package struct ScrubCursor: Hashable, Sendable {
    /// Only the database implementation interprets these.
    package let numbers: [UInt64]

    package static let beginning = ScrubCursor(numbers: [0, 0, 0])

    package init(numbers: [UInt64]) { self.numbers = numbers }
}
