// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication
package import MeshTrust

/// A unit of work for `RecordTransaction`. Several jobs can share a transaction.
package enum RecordJob: Sendable {
    case write(WriteRequest)
    /// Validates and merges a peer's commits.
    case ingest(ReceivedCommits)
    /// Gives another server some of this node's rights to a bounded counter.
    case transfer(RightsRequest)
    /// Gives the servers of the counters' sites their shares of this node's rights.
    case rebalanceRights([KeyName])
    /// Removes corrupt data that a read has found, and marks it to be refetched.
    case quarantine(Set<CorruptItem>)
    /// Applies a new root document: removes the records of nodes whose enrolment key was retired,
    /// and enforces the known revocations that have become valid.
    case revalidate(retired: Set<NodeID>, revocations: [Revocation])
    /// Deletes the oldest superseded records that exceed their capacity.
    case trim
    /// Rewrites records whose commit is corrupt and that no connected peer can supply. It skips the
    /// scopes of the given sites, where an unreachable server may know more.
    case rewriteUnproven(exceptOf: Set<String>)
    /// A step of retention or of an erasure.
    case purge(PurgeJob)
    /// Records that a refused request must never be applied here.
    case fence(RequestFence)
}

/// The result of a `RecordJob`.
package enum JobResult: Sendable {
    case written(Result<[Receipt], WriteRefusal>)
    case ingested(IngestOutcome)
    /// Whether a fence is stored.
    case fenced(Bool)
    case done
}

/// Size limits of transactions. A metric or an error reports when one is reached.
package enum RuleLimits {
    /// The maximum number of writes in a batch.
    package static let batchWrites = 1000
    /// A further request joins a commit only if their records fit in this many bytes.
    package static let draftBytes = 96 * 1024
    /// The maximum number of writer generations in a lineage, where each inherits what the earlier
    /// ones wrote. More make first commits longer, and fewer make version vectors longer.
    package static let lineageLengthMax = CommitHeader.inheritsMax
    /// Purge lists never include higher sequence numbers, whatever frontier an author has signed.
    static let purgedSequenceMax: UInt64 = 1 << 30
    /// How many of a scope's lineages one generation summarises. A later one does the rest.
    static let summariesMax = 16
    /// How many commits that lost a fork are retained for each author. The oldest is evicted.
    package static let losers = 4096
    /// How many of its own rewritten records this node remembers. One that arrives again after its
    /// eviction becomes a sibling of whatever has replaced it since.
    package static let savedLosers = 500_000
}
