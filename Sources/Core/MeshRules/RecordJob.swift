// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication
package import MeshTrust

/// A unit of work for `RecordTransaction`. Several jobs can share a transaction.
package enum RecordJob: Sendable {
    case write(WriteRequest)
    /// Validates and merges a peer's commits.
    case ingest(ReceivedCommits)
    /// Gives another server some of this node's rights, which are the amount that a server may
    /// subtract from a bounded counter without asking the others.
    case transfer(RightsRequest)
    /// Distributes this node's rights to these counters among the servers of each counter's site.
    case rebalanceRights([KeyName])
    /// Removes corrupt data that a read has found, and marks it to be refetched.
    case quarantine(Set<CorruptItem>)
    /// Applies a new root document: removes the records of nodes whose enrolment key was retired,
    /// and enforces the known revocations that have become valid.
    case applyRootChange(retired: Set<NodeID>, revocations: [Revocation])
    /// Deletes the oldest superseded records, if the space for retaining them is exceeded.
    case trim
    /// Copies records into this node's log because their signed commit is corrupt and no connected
    /// peer can supply it. `exceptOf` names the sites with an unreachable server, which may have
    /// the commit or a newer version. The job skips every scope that may be stored at those sites.
    case rewriteUnsigned(exceptOf: Set<String>)
    /// Performs a step in deleting records that are past their retention period, or erased.
    case purge(PurgeJob)
    /// Promises never to apply a client's request, which this server or another is refusing.
    /// Otherwise a delayed copy of the request could take effect here after the refusal.
    case fence(RequestFence)
}

package enum JobResult: Sendable {
    case written(Result<[Receipt], WriteRefusal>)
    /// The write must be submitted again. It is as much work as this many rows.
    case postponed(rows: Int)
    case ingested(IngestOutcome)
    /// Whether the request is now blocked.
    case fenced(Bool)
    case done
}

/// Size limits of transactions. A metric or an error reports when one is reached.
package enum RuleLimits {
    package static let batchWritesMax = 1000
    /// A request with more records counts as bulk.
    package static let smallWriteRecordsMax: Int = 128
    /// Several requests share one commit only while all their records fit in this many bytes.
    package static let sharedCommitBytesMax = 96 * 1024
    /// The maximum length of a *lineage*. A node starts a new log after a reboot, and the new log
    /// lists its predecessors, so that one version vector entry covers the whole chain. A higher
    /// limit makes these lists longer. A lower limit makes more chains, and longer version vectors.
    package static let lineageLengthMax = CommitHeader.inheritsMax
    /// Retention ignores sequence numbers above this, even if an author claims a longer log.
    static let purgedSequenceMax: UInt64 = 1 << 30
    /// How many summaries one writer generation signs in a scope; a later one signs the rest. A
    /// summary lists where the logs of one old lineage end, so that they can be deleted.
    static let summariesPerGenerationMax = 16
    /// If an author signs two commits for one sequence number (a fork), one of them loses. This
    /// many losing commits are kept for each author, and the oldest is evicted.
    package static let losingCommitsMax = 4096
    /// How many hashes this node remembers of the records that it rewrote after a fork. If a record
    /// arrives after its hash was evicted, the record is rewritten again as a concurrent version.
    package static let rescuedHashesMax = 500_000
}
