// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// Keeps the signed headers that prove a fork: two contradictory commits of one author.
///
/// A log forks if a virtual machine resumes from an old snapshot and reuses sequence numbers, or if
/// two machines have the same key.
struct ForkEvidence {
    let mesh: MeshID

    /// Stores the headers if they show that the fork began earlier or went further than was known.
    ///
    /// A record normally supersedes the earlier versions of its key in the same log. In a forked
    /// log, the earlier versions may belong to the other branch, so they are queued to be restored.
    ///
    /// - Parameter rivals: The stored commits that `commit` contradicts.
    func storeIfNew(
        _ commit: Commit, against rivals: [StoredCommit], in work: inout Workspace,
        followUps: inout FollowUps, outcome: inout IngestOutcome
    ) {
        let log: LogName = commit.header.log
        // If the author is revoked, the revocation has an inventory of its valid commits. Any other
        // commit may be signed with a stolen key, and proves no fork.
        let rivals: [StoredCommit] = rivals.filter {
            !work.isMissingFromInventory($0.header, in: mesh)
        }
        guard !rivals.isEmpty,
            let update = work.addForkEvidence(log, rivals.map(\.header) + [commit.header], in: mesh)
        else { return }
        let headers: [SignedHeader] =
            rivals.map { SignedHeader($0.header, $0.signature) }
            + [SignedHeader(commit.header, commit.signature)]
        work.change(.storeEvidence(log, headers))
        work.counts.forks += 1
        outcome.isFork = true
        outcome.signedThrough = work.head(log).signedThrough
        // Report the affected range to the operator, up to the highest signed sequence number.
        if let forkStart = work.head(log).forkStart {
            let forkEnd: UInt64 = max(forkStart, work.head(log).signedThrough)
            work.findings[.fork, of: log.author.node].add(forkStart...forkEnd, of: log)
        }
        if case .began(let sequence) = update {
            followUps.restoreRecords(supersededBy: sequence...Dot.sequenceMax, of: log)
        }
    }

    /// Looks for a break in the hash chain on either side of a commit. A node that never stored two
    /// overlapping commits has no other way to see the fork.
    func checkAdjacentCommits(
        of commit: Commit, in work: inout Workspace, followUps: inout FollowUps,
        outcome: inout IngestOutcome
    ) {
        let header: CommitHeader = commit.header
        let around: ClosedRange<UInt64> = (max(header.first, 2) - 1)...(header.last + 1)
        for other in work.commits(of: header.log, overlapping: around)
        where !other.header.range.overlaps(header.range)
            && other.header.contradicts(header, in: mesh)
        {
            storeIfNew(
                commit, against: [other], in: &work, followUps: &followUps, outcome: &outcome)
        }
    }
}

extension RecordTransaction {
    /// Selects the headers of a log that a store retains as evidence. The earliest contradictory
    /// pair proves the fork. The header with the highest sequence number proves the log's length,
    /// which matters because other authors' records may refer to any record up to that number.
    package static func evidenceToRetain(_ headers: [CommitHeader], in mesh: MeshID)
        -> [CommitHeader]
    {
        let sorted: [CommitHeader] = headers.sorted { header, other in
            (header.first, header.last) == (other.first, other.last)
                ? header.encoded.lexicographicallyPrecedes(other.encoded)
                : (header.first, header.last) < (other.first, other.last)
        }
        var retained: [CommitHeader] = []
        for (index, header) in sorted.enumerated() where retained.isEmpty {
            let other = sorted[(index + 1)...].first { header.contradicts($0, in: mesh) }
            if let other { retained = [header, other] }
        }
        if let furthest = sorted.max(by: { $0.last < $1.last }),
            furthest.last > (retained.map(\.last).max() ?? 0)
        {
            retained.append(furthest)
        }
        return retained
    }
}
