// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// Resolves a fork, in which one author has signed commits with overlapping sequence numbers.
///
/// The lower hash wins, whatever the order of arrival, so all nodes agree. A losing commit is
/// removed, and what it superseded is restored. Its live records were acknowledged to clients, so
/// they go back to their author, which writes them again under new numbers (`RecordRescue`).
struct ForkResolver {
    private let node: NodeID
    private let mesh: MeshID

    init(node: NodeID, mesh: MeshID) {
        self.node = node
        self.mesh = mesh
    }

    /// Adds the reads that show whether a commit has already lost a fork. The commit's author looks
    /// up the ID of each record, and other nodes look up the ID of the commit.
    func addReads(of commit: Commit, to reads: inout ReadSet) {
        if commit.header.author.node == node {
            reads.losers.formUnion(commit.records.map { Record.id(of: $0, in: mesh) })
        } else {
            reads.losers.insert(commit.header.id(in: mesh))
        }
    }

    /// Returns the other stored commits that use any of a header's sequence numbers.
    ///
    /// A commit is eventually deleted once all its records are superseded, but a log's last header
    /// is always kept. If that header overlaps, it is returned as a commit without records.
    static func rivals(
        of header: CommitHeader, among overlapping: [HeldCommit], in work: Workspace
    ) -> [HeldCommit] {
        let rivals: [HeldCommit] = overlapping.filter { $0.header != header }
        guard let end = work.end(of: header.log), end.header != header,
            end.header.range.overlaps(header.range),
            !overlapping.contains(where: { $0.header == end.header })
        else { return rivals }
        let trimmed = HeldCommit(
            header: end.header, signature: end.signature, proof: CommitProof(noneOf: end.header),
            parity: LeafParity(of: [], count: end.header.count), rows: work.rows(of: end.header))
        return rivals + [trimmed]
    }

    /// Returns true if the new commit wins. Its rivals are then gone, and the caller merges it.
    func resolve(
        _ admitted: AdmittedCommit, against rivals: [HeldCommit], author: inout LocalAuthor,
        in work: inout Workspace, followUps: inout FollowUps, outcome: inout IngestOutcome
    ) -> Bool {
        let (commit, header) = (admitted.commit, admitted.commit.header)
        let isOwn: Bool = header.author.node == node
        ForkEvidence(mesh: mesh).record(
            commit, against: rivals, in: &work, followUps: &followUps, outcome: &outcome)
        let winners: [HeldCommit] = rivals.filter { beats($0.header, header, in: work) }
        if !winners.isEmpty {
            // The new commit loses.
            if !commit.records.isEmpty, isOwn {
                RecordRescue.rescue(admitted, author: &author, in: &work, followUps: &followUps)
            } else if !commit.records.isEmpty {
                holdForAuthor(commit, in: &work, outcome: &outcome)
            }
            // Reply with the winners, identified by their first sequence numbers. A peer that sent
            // only a header gets only headers. Each reply has a lower hash, so the exchange ends.
            outcome.evidence.append(
                .commits(
                    header.scope, header.author, holding: winners.map(\.header.first).sorted(),
                    withRecords: !commit.records.isEmpty))
            return false
        }
        // The new commit wins. Save the live records of each rival, and then remove it.
        if header.scope == Revocation.scope { followUps.noteLostRevocations() }
        let lastCommit: Digest = work.head(header.log).id
        for rival in rivals {
            if isOwn {
                RecordRescue.rescueLiveRecords(
                    of: rival.header, author: &author, in: &work, followUps: &followUps)
            } else if let remainder = liveRemainder(of: rival, in: work) {
                holdForAuthor(remainder, in: &work, outcome: &outcome)
            }
            for sequence in rival.rows.keys.sorted() { work.remove(header.log, sequence) }
            work.removeCommit(rival.header)
            followUps.restoreRecords(supersededBy: rival.header.range, of: header.log)
            if rival.header.id(in: mesh) == lastCommit {
                work.moveHead(to: header, commit.signature, in: mesh, followUps: &followUps)
            }
        }
        // A log's first commit has its lineage: the node's earlier logs that it follows. The winner
        // may list different logs, so the node's superseded records have to be checked again.
        if header.first == 1 {
            work.inherit(header)
            followUps.noteChangedLineage(
                of: LogFamilyID(scope: header.scope, node: header.author.node))
        }
        return true
    }

    /// The lower hash wins, unless a revocation of the author has invalidated the stored commit.
    private func beats(_ stored: CommitHeader, _ new: CommitHeader, in work: Workspace) -> Bool {
        if work.isUnlisted(stored, in: mesh) { return false }
        return stored.id(in: mesh) < new.id(in: mesh)
    }

    /// Stores and gossips a losing commit, so that some node delivers it to its author.
    private func holdForAuthor(
        _ commit: Commit, in work: inout Workspace, outcome: inout IngestOutcome
    ) {
        let header: CommitHeader = commit.header
        let id: Digest = header.id(in: mesh)
        if work.retainedOffsets(of: id).isSuperset(of: commit.proof.presentOffsets) { return }
        // The range 0 to 0 marks a message of individual commits, not a contiguous part of the log.
        let fill = CommitsMessage(
            scope: header.scope, author: header.author, after: 0, through: 0, commits: [commit])
        work.change(.loser(id, of: header.author.node, fill))
        outcome.losingCommits.append(fill)
    }

    /// Reduces a stored commit to its live records. Returns nil if it has none, or if a hash that
    /// their Merkle proof needs is lost.
    private func liveRemainder(of rival: HeldCommit, in work: Workspace) -> Commit? {
        let header: CommitHeader = rival.header
        let live: [HeldVersion] = work.records(of: header.log, in: header.range)
            .filter(\.isLive).map(\.held)
        let wanted: Set<Int> = Set(live.map { header.offset(of: $0.dot.sequence) })
        var ids: [Int: Digest] = [:]
        for (sequence, row) in rival.rows { ids[header.offset(of: sequence)] = row.id }
        let present: Set<Int> = Set(rival.proof.presentOffsets)
        guard !wanted.isEmpty, wanted.isSubset(of: present), present.isSubset(of: ids.keys) else {
            return nil
        }
        let dropped = ids.filter { present.contains($0.key) && !wanted.contains($0.key) }
        return Commit(
            header: header, signature: rival.signature, proof: rival.proof.dropping(dropped),
            records: live.map(\.record.encoded))
    }
}
