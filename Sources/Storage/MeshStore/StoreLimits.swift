// SPDX-License-Identifier: Apache-2.0

internal import MeshReplication
internal import MeshRules

/// The limits that the simulator lowers, so that its small runs cross them.
package struct SizeLimits: Sendable {
    /// The size at which a message of a commit stream is full.
    package var commitsBytes: Int = SyncTuning.commitsBytes
    /// Commits that one read of a log's tail examines.
    package var commitsPerRead: Int = StoreLimits.commitsPerRead
    /// See `RuleContext.undoDivisor`.
    package var undoDivisor: Int = 1

    package init() {}
}

/// The store's upper limits. Exceeding one is counted or causes an error. See also `RuleLimits`.
package enum StoreLimits {
    static let jobsPerTransaction = 512
    /// A request or a peer's message beyond this size is *bulk*, which smaller ones may overtake.
    static let smallWrite: WriteSize = WriteSize(
        rows: RuleLimits.smallWriteRecordsMax, bytes: 48 << 10)
    /// Jobs that wait for the writer. Further jobs are refused.
    static let jobsWaiting = 8192
    /// Entries in each in-memory cache of certificates, names or log metadata.
    package static let cacheEntries = 20_000
    /// Idempotency entries kept for this server's clients. As many again are kept for its
    /// neighbours' clients. One write takes at most two.
    package static let idempotencyKeys = 250_000
    /// Sequence numbers that one read for a peer looks up.
    static let dotsPerRead = 4096
    /// Headers of other logs that one read for a peer adds. A record may cite this many logs, and
    /// the peer needs a signed header from each to accept it.
    static let evidencePerRead = Context.entriesMax
    /// Commits that one read for a peer examines.
    static let commitsPerRead = 256
    /// Commits that lost a fork, per read that returns them to their author.
    static let losingCommitsPerRead = 16
    /// Records after which a scrub step ends, regardless of the number of commits.
    package static let recordsPerScrub = 256
    /// Logs per scope that a change-feed checkpoint can cover.
    static let checkpointLogs = 4096
    /// Logs that a checkpoint lists individually if it cannot list all.
    static let checkpointLogsListed = 96
    /// Unread records per log with which a feed consumer can resume at another server. A consumer
    /// that is further behind must list the records again.
    static let failoverBacklog = 10_000
    /// Keys that one scan for conflicts examines.
    static let keysPerConflictScan = 20_000
    /// Keys with several versions that such a scan loads. Fields and counters often have several.
    static let statesPerConflictScan = 500
    /// Stored records after which a page of keys or of conflicts ends. Each field is one.
    package static let recordsPerPage: Int = 32_768
    /// Bytes of values in a page of changes.
    package static let pageBytes = 1 << 20
    /// Feed epochs that are remembered, one per start or clock step. Older cursors cannot resume.
    package static let epochs = 1024
    /// Certificates that are held in memory while the disk is full.
    static let deferredCertificates = 256
    /// Row names of one kind that a `LocalStateStore` may cache.
    package static let localNamesCached = 100_000
    /// Rows that a `LocalStateStore` returns for one name prefix.
    package static let localRowsPerPrefix = 64
    /// Servers whose planned revocations are held in memory until they are signed.
    static let revocationPlans = 64

    /// SQLite's digests are updated once more Merkle tree leaves than this have changed. Writes
    /// wait for that, so beside small ones it happens in shorter steps.
    package static func dirtyLeaves(isContended: Bool) -> Int { isContended ? 128 : 512 }

    /// A transaction cannot be interrupted, so beside small writes its work should take this long.
    static let contendedWorkTime: Duration = .milliseconds(10)
    /// The bounds of the rows for that time. The lowest is still bulk, so it is measured again.
    package static let contendedRows: ClosedRange<Int> = 192...512

    /// Without contention, the pages that a transaction changes should fit into the cache.
    package static func bulkPerTransaction(isContended: Bool, contendedRows: Int) -> WriteSize {
        isContended
            ? WriteSize(rows: contendedRows, bytes: 1 << 20) : WriteSize(rows: 8192, bytes: 2 << 20)
    }
}
