// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication
package import MeshTrust

/// What the store has to do after a call of `RecordTransaction.resume`.
package enum TransactionStep: Sendable {
    /// Apply the changes, perform the reads, and resume the transaction.
    case more([StoreChange], ReadSet)
    /// Apply the changes and commit.
    case done([StoreChange], TransactionResult)
}

/// The outcome of a transaction, which the store acts on once the changes are durable.
package struct TransactionResult: Sendable {
    /// One result for each job, in order.
    package var jobResults: [JobResult] = []
    /// This node's new commits, ready to be sent to peers.
    package var committed: [CommitsMessage] = []
    package var newRevocations: [Revocation] = []
    /// Whether stored revocations were removed, because a conflicting commit replaced theirs.
    package var hasLostRevocations = false
    package var touchesPolicies = false
    package var touchedKeys = TouchedKeys()
    /// How many sequence numbers each scope has gained, to update the store's cached totals.
    package var logGrowth = LogGrowth()
    /// Whether superseded records exceed their capacity, so that a trim job should follow.
    package var needsTrim = false
    package var generation: WriterGeneration
    /// Set if the transaction has invalidated all cursors of the change feed.
    package var newFeedEpoch: [UInt8]?
    package var lastTimestamp: HybridTime
    /// Retried increments that two servers have both counted, and that this node has yet to cancel.
    /// This and the next two values are passed to the next transaction in its `RuleInput`.
    package var deferredDuplicates: DeferredDuplicates = DeferredDuplicates()
    /// The parts of other servers' logs that are yet to be checked for such duplicates.
    package var historyGaps: HistoryGaps = HistoryGaps()
    package var cache: RuleCache = RuleCache()
    /// The incidents, such as forks, that this transaction has found for the operator.
    package var findings: Findings = Findings()
    package var counts = RuleCounts()
}

/// The events that transactions count for metrics.
package struct RuleCounts: Hashable, Sendable {
    package var written = 0
    package var ingested = 0
    /// Changes that may have given a key a time to live, or taken one away.
    package var ttlChanges = 0
    package var signatures = 0
    package var verifications = 0
    package var forks = 0
    /// Records that were written again because their commit lost a fork or was corrupt.
    package var rewritten = 0
    package var corrupt = 0
    package var commitsRebuilt = 0
    package var recordsRevoked = 0
    package var recordsRestored = 0
    /// Superseded records that were deleted, so that a revocation can no longer restore them.
    package var supersededTrimmed = 0
    /// A commit that loses a fork is queued for its author to rewrite. These were evicted instead.
    package var losingCommitsDropped = 0
    package var contextsTruncated = 0
    /// Commits that list where this node's earlier logs end, so that those logs can be removed.
    package var lineageSummaries = 0
    package var logsRemoved = 0
    /// Messages in which a commit had to wait for a dependency.
    package var commitsDeferred = 0
    /// Transfers to another server of rights to subtract from a bounded counter.
    package var rightsTransfers = 0
    package var transfersRefused = 0
    /// Corrections of writes that two servers had both applied, because a client retried.
    package var retriesReconciled = 0
    /// Writes that could not be checked for such duplication.
    package var retriesUnverified = 0
    package var purged = 0
    /// Records from peers that were dropped, because they had been purged or erased already.
    package var purgedOnArrival = 0

    package init() {}

    package mutating func add(_ other: RuleCounts) {
        ttlChanges += other.ttlChanges
        written += other.written
        ingested += other.ingested
        signatures += other.signatures
        verifications += other.verifications
        forks += other.forks
        rewritten += other.rewritten
        corrupt += other.corrupt
        commitsRebuilt += other.commitsRebuilt
        recordsRevoked += other.recordsRevoked
        recordsRestored += other.recordsRestored
        supersededTrimmed += other.supersededTrimmed
        losingCommitsDropped += other.losingCommitsDropped
        contextsTruncated += other.contextsTruncated
        lineageSummaries += other.lineageSummaries
        logsRemoved += other.logsRemoved
        commitsDeferred += other.commitsDeferred
        rightsTransfers += other.rightsTransfers
        transfersRefused += other.transfersRefused
        retriesReconciled += other.retriesReconciled
        retriesUnverified += other.retriesUnverified
        purged += other.purged
        purgedOnArrival += other.purgedOnArrival
    }
}
