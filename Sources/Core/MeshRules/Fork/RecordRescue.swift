// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Saves this node's own records when their commit loses a fork.
///
/// In a fork, the node has signed two commits with the same sequence numbers, for example before
/// and after a restore from a snapshot. Only one commit survives. The other's records were
/// acknowledged to clients, so they are queued for `RecordRewriter` to write again.
enum RecordRescue {
    /// Rescues the live records of a stored commit that loses to an arriving one.
    static func rescueLiveRecords(
        of header: CommitHeader, localAuthor: inout LocalAuthor, in work: inout Workspace,
        followUps: inout FollowUps
    ) {
        let live: [RecordVersion] = work.liveRecords(of: header.log, in: header.range)
        // Even with nothing to rescue, the node has reused sequence numbers, so start new logs.
        if live.isEmpty { return localAuthor.ensureNewGeneration(in: &work) }
        rescue(live, of: header, localAuthor: &localAuthor, in: &work, followUps: &followUps)
    }

    /// Rescues live records that have lost their signed commit to corruption, if an arriving commit
    /// uses their sequence numbers for different records.
    static func rescueUnsignedRecords(
        displacedBy admitted: AdmittedCommit, localAuthor: inout LocalAuthor,
        in work: inout Workspace, followUps: inout FollowUps
    ) {
        let header: CommitHeader = admitted.commit.header
        let arrivingHashes: [UInt64: Digest] = Dictionary(
            zip(admitted.commit.sequences, admitted.recordHashes),
            uniquingKeysWith: { first, _ in first })
        let displaced = work.liveRecords(of: header.log, in: header.range).filter { version in
            arrivingHashes[version.dot.sequence].map { $0 != version.id } ?? false
        }
        rescue(displaced, of: header, localAuthor: &localAuthor, in: &work, followUps: &followUps)
    }

    /// Queues the records. If the fork affects the node's current log, this also begins a new
    /// *generation*: a new author ID for the node, whose logs start empty.
    static func rescue(
        _ versions: [RecordVersion], of header: CommitHeader, localAuthor: inout LocalAuthor,
        in work: inout Workspace, followUps: inout FollowUps
    ) {
        guard let merge = versions.first?.merge else { return }
        let current: Author = localAuthor.current
        // Several peers may return the same record. Remember the record's hash so that we rewrite
        // it only once. The message is nil because we are the author and need not forward anything.
        for version in versions where !work.hasLostFork(version.id) {
            work.change(.storeLosingCommit(version.id, of: current.node, nil))
            followUps.add(
                Rewrite(
                    scope: header.scope, policy: header.policy, originalDot: version.dot,
                    record: version.record, merge: merge))
        }
        let forkedAncestor: LineageEntry? = work.head(LogName(scope: header.scope, author: current))
            .lineage.first { $0.generation == header.author.generation }
        // A new write implicitly claims to have seen the earlier records of its own log, and the
        // older logs listed in `lineage`. No write may claim to have seen both branches of a fork.
        // So start new logs if the current log has forked, or if its lineage reaches the fork.
        let lineageReachesFork: Bool =
            (forkedAncestor?.through ?? 0) >= (work.head(header.log).forkStart ?? .max)
        if header.author == current || lineageReachesFork {
            localAuthor.ensureNewGeneration(in: &work)
        }
    }
}
