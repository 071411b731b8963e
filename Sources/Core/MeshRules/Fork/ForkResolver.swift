// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// Resolves a fork, in which one author has signed commits with overlapping sequence numbers.
///
/// The commit with the lower hash wins, so all nodes agree whatever the order of arrival. The
/// losing commit is removed, and the values that it overwrote are restored. However, clients were
/// told that the losing writes succeeded. The losing commit's live records are therefore sent back
/// to the author, which writes them again under new sequence numbers (`RecordRescue`).
struct ForkResolver {
    let node: NodeID
    let mesh: MeshID

    /// Requests the data that shows whether a commit has already lost a fork. The author remembers
    /// the hash of each record that it has rewritten. Other nodes remember the hash of each commit
    /// that they have forwarded to the author.
    func addReads(of commit: Commit, to reads: inout ReadSet) {
        if commit.header.author.node == node {
            reads.losingCommits.formUnion(commit.records.map { Record.id(of: $0, in: mesh) })
        } else {
            reads.losingCommits.insert(commit.header.id(in: mesh))
        }
    }

    /// Returns the other stored commits that use any of a header's sequence numbers.
    ///
    /// A commit is eventually deleted once all its records are superseded, but a log's last header
    /// is always kept. If that header overlaps, it is returned as a commit without records.
    static func rivals(
        of header: CommitHeader, among overlapping: [StoredCommit], in work: Workspace
    ) -> [StoredCommit] {
        let rivals: [StoredCommit] = overlapping.filter { $0.header != header }
        guard let last = work.lastHeader(of: header.log), last.header != header,
            last.header.range.overlaps(header.range),
            !overlapping.contains(where: { $0.header == last.header })
        else { return rivals }
        let trimmed = StoredCommit(
            header: last.header, signature: last.signature, proof: CommitProof(noneOf: last.header),
            parity: LeafParity(of: [], count: last.header.count), rows: work.rows(of: last.header))
        return rivals + [trimmed]
    }

    /// Returns true if the new commit wins. The caller then merges it in place of `rivals`.
    func resolve(
        _ admitted: AdmittedCommit, against rivals: [StoredCommit], author: inout LocalAuthor,
        in work: inout Workspace, followUps: inout FollowUps, outcome: inout IngestOutcome
    ) -> Bool {
        let (commit, header) = (admitted.commit, admitted.commit.header)
        let isOwnLog: Bool = header.author.node == node
        ForkEvidence(mesh: mesh).storeIfNew(
            commit, against: rivals, in: &work, followUps: &followUps, outcome: &outcome)
        let winners: [StoredCommit] = rivals.filter { beats($0.header, header, in: work) }
        if !winners.isEmpty {
            if !commit.records.isEmpty, isOwnLog {
                RecordRescue.rescue(
                    admitted.versions, of: header, localAuthor: &author, in: &work,
                    followUps: &followUps)
            } else if !commit.records.isEmpty {
                forwardToAuthor(commit, in: &work, outcome: &outcome)
            }
            // Send the winning commits to the peer. If the peer sent only a header, send only
            // headers. The peer may answer with another rival, but every answer has a lower hash
            // than the last, so the exchange terminates.
            outcome.replies.append(
                .commits(
                    header.scope, header.author, containing: winners.map(\.header.first).sorted(),
                    withRecords: !commit.records.isEmpty))
            return false
        }
        // The new commit wins. Save the live records of each rival, and then remove it.
        if header.scope == Revocation.scope { followUps.markRevocationsLost() }
        let lastCommitHash: Digest = work.head(header.log).id
        for rival in rivals {
            if isOwnLog {
                RecordRescue.rescueLiveRecords(
                    of: rival.header, localAuthor: &author, in: &work, followUps: &followUps)
            } else if let remainder = liveRemainder(of: rival, in: work) {
                forwardToAuthor(remainder, in: &work, outcome: &outcome)
            }
            for sequence in rival.rows.keys.sorted() { work.remove(header.log, sequence) }
            work.removeCommit(rival.header)
            followUps.restoreRecords(supersededBy: rival.header.range, of: header.log)
            if rival.header.id(in: mesh) == lastCommitHash {
                work.moveHead(to: header, commit.signature, in: mesh, followUps: &followUps)
            }
        }
        // A log's first commit lists the author's earlier logs whose records it may supersede. The
        // winning commit may list different logs, so recheck the author's superseded records.
        if header.first == 1 {
            work.adoptLineage(header)
            followUps.markLineageChanged(
                of: NodeLogsID(scope: header.scope, node: header.author.node))
        }
        return true
    }

    /// The lower hash wins, unless a revocation of the author has invalidated the stored commit.
    private func beats(_ stored: CommitHeader, _ new: CommitHeader, in work: Workspace) -> Bool {
        if work.isMissingFromInventory(stored, in: mesh) { return false }
        return stored.id(in: mesh) < new.id(in: mesh)
    }

    /// Stores and gossips a losing commit, so that some node delivers it to its author.
    private func forwardToAuthor(
        _ commit: Commit, in work: inout Workspace, outcome: inout IngestOutcome
    ) {
        let header: CommitHeader = commit.header
        let id: Digest = header.id(in: mesh)
        if work.retainedOffsets(of: id).isSuperset(of: commit.proof.presentOffsets) { return }
        // The range 0 to 0 marks a message of individual commits, not a contiguous part of the log.
        let message = CommitsMessage(
            scope: header.scope, author: header.author, after: 0, through: 0, commits: [commit])
        work.change(.storeLosingCommit(id, of: header.author.node, message))
        outcome.losingCommits.append(message)
    }

    /// Returns a copy of the commit with only its live records. Returns nil if no record is live,
    /// or if a hash that the Merkle proof needs has been lost.
    private func liveRemainder(of rival: StoredCommit, in work: Workspace) -> Commit? {
        let header: CommitHeader = rival.header
        let live: [RecordVersion] = work.liveRecords(of: header.log, in: header.range)
        let liveOffsets: Set<Int> = Set(live.map { header.offset(of: $0.dot.sequence) })
        var hashes: [Int: Digest] = [:]
        for (sequence, row) in rival.rows { hashes[header.offset(of: sequence)] = row.id }
        let storedOffsets: Set<Int> = Set(rival.proof.presentOffsets)
        guard !liveOffsets.isEmpty, liveOffsets.isSubset(of: storedOffsets),
            storedOffsets.isSubset(of: hashes.keys)
        else {
            return nil
        }
        let dropped = hashes.filter {
            storedOffsets.contains($0.key) && !liveOffsets.contains($0.key)
        }
        return Commit(
            header: header, signature: rival.signature, proof: rival.proof.dropping(dropped),
            records: live.map(\.record.encoded))
    }
}
