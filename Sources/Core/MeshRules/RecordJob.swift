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
    case revalidate(retired: Set<NodeID>, revocations: [Revocation])
    /// Deletes the oldest superseded records that exceed their capacity.
    case trim
    /// Rewrites records whose commit is corrupt and that no connected peer can supply. It skips the
    /// scopes of the given sites, where an unreachable server may know more.
    case rewriteUnproven(exceptOf: Set<String>)
    /// A step of retention or of an erasure.
    case purge(PurgeJob)
    /// Records that this node must never apply a request that it or a neighbour is refusing.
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
    /// Several requests share one commit only while all their records fit in this many bytes.
    package static let draftBytes = 96 * 1024
    /// The maximum length of a lineage: a chain of one node's writer generations, in which each
    /// generation's first commit lists the earlier ones. A higher limit makes those commits longer,
    /// and a lower limit makes version vectors longer.
    package static let lineageLengthMax = CommitHeader.inheritsMax
    /// The highest sequence number that retention lists for removal, whatever an author has signed.
    static let purgedSequenceMax: UInt64 = 1 << 30
    /// For how many lineages of a scope one generation writes a summary (an empty commit that lists
    /// where the lineage's logs end). A later generation summarises the rest.
    static let summariesMax = 16
    /// How many commits that lost a fork are retained for each author. The oldest is evicted.
    package static let losers = 4096
    /// How many records this node remembers having rewritten because they lost a fork. A forgotten
    /// record that arrives again becomes a sibling (a concurrent version) of the key's later value.
    package static let savedLosers = 500_000
}
