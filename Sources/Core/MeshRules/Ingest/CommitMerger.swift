// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// Stores a peer's validated commit, and merges each record into the live versions of its key.
///
/// An arriving record becomes live unless a stored version supersedes it. Superseded records are
/// stored too, under a quota (`UndoBucket`), in case the overwrite has to be undone later. If the
/// peer turns out to be missing newer data, that data is added to `outcome.replies`.
///
/// A machine that is cloned or restored from a snapshot may reuse sequence numbers. Its log then
/// *forks* into two branches, and a higher sequence number no longer implies a later write.
struct CommitMerger {
    private let node: NodeID
    private let now: UInt64
    private let root: RootDocument
    private let ownCertificates: [Certificate]
    /// The generations (sets of logs) that this process has written. The process knows every record
    /// that it wrote, so an unknown record in these logs suggests a fork. After a clock jump, the
    /// current generation is excluded: the machine may have been restored from a snapshot, and
    /// peers are then expected to return records that the process has forgotten.
    private let ownGenerations: [WriterGeneration]
    /// This node's logs for which a peer has sent commits that directly follow the last stored one.
    private var continuedLogs: Set<LogName> = []

    init(_ context: RuleContext, input: RuleInput) {
        node = context.node
        now = input.wallMilliseconds
        root = context.root
        ownCertificates = context.certificates
        ownGenerations =
            input.earlierGenerations.filter { $0 != input.generation }
            + (input.hasClockJumped ? [] : [input.generation])
    }

    /// Notes that the arriving commits extend the log's hash chain, and so are not another branch.
    mutating func markContinuation(of log: LogName) {
        if log.author.node == node { continuedLogs.insert(log) }
    }

    /// - Parameters:
    ///   - stored: Our copy of the same commit, if any. It may hold a different subset of records.
    ///   - isBehindFrontier: Whether the commit was sent as a repair, or lies in a part of the log
    ///     that we have already received. If so, we reply to outdated records with newer versions.
    func merge(
        _ admitted: AdmittedCommit, into stored: StoredCommit?, isBehindFrontier: Bool,
        in work: inout Workspace, followUps: inout FollowUps, outcome: inout IngestOutcome
    ) {
        let (commit, header) = (admitted.commit, admitted.commit.header)
        let frontier: UInt64 = work.head(header.log).frontier
        // A fork's winner may begin behind the frontier and end beyond it.
        if !isBehindFrontier, header.first <= frontier {
            work.revisions.add(header.log, at: header.last)
        }
        // When a corrupt commit is deleted, its records stay. So rows may exist without `stored`.
        var rows: [UInt64: StoredCommit.Row] = stored?.rows ?? work.rows(of: header)
        for (index, sequence) in commit.sequences.enumerated() {
            let id: Digest = admitted.recordHashes[index]
            let row: StoredCommit.Row? = rows[sequence]
            let isPresent: Bool = row.map { $0.id == id && $0.isIntact } ?? false
            if isPresent, !isBehindFrontier { continue }
            let version = RecordVersion(
                dot: Dot(author: header.author, sequence: sequence), id: id,
                record: admitted.records[index], merge: admitted.merge)
            let isLive: Bool
            if isPresent {
                isLive = remerge(
                    version, of: header.scope, wasLive: row?.isLive == true, in: &work,
                    outcome: &outcome)
            } else {
                // The signed commit overrules a row that differs from it.
                if row != nil { work.remove(header.log, sequence) }
                isLive = insert(
                    version, bytes: commit.records[index], into: header.scope,
                    isBehindFrontier: isBehindFrontier,
                    in: &work, followUps: &followUps, outcome: &outcome)
                if isLive, sequence <= frontier { work.markRestored(version, in: header.scope) }
            }
            rows[sequence] = StoredCommit.Row(id: id, isLive: isLive)
        }
        // The stored copy and the arriving copy may hold different records of the commit. Both
        // Merkle proofs lead to the same signed root, so we can combine them. The parity lets us
        // recover a record's hash if the row is corrupted later.
        let proof: CommitProof = stored.flatMap { $0.proof.merging(commit.proof) } ?? commit.proof
        work.storeCommit(
            header, commit.signature, proof: proof,
            parity: LeafParity(of: rows, proof, from: header.first), rows: rows)
        guard isBehindFrontier else { return }
        for sequence in commit.sequences {
            work.change(.markRepaired(header.log, sequence...sequence))
        }
        if header.last > work.head(header.log).frontier {
            work.moveHead(to: header, commit.signature, in: root.meshID, followUps: &followUps)
        }
    }

    /// Inserts a new record, and returns whether it is live.
    private func insert(
        _ version: RecordVersion, bytes: [UInt8], into scope: Scope, isBehindFrontier: Bool,
        in work: inout Workspace, followUps: inout FollowUps, outcome: inout IngestOutcome
    ) -> Bool {
        let generations: ScopeGenerations = work.generations(in: scope)
        let live: [RecordVersion] = work.liveVersions(version.record.key, in: scope)
            .filter { $0.isWithin(version.record.part) || version.isWithin($0.record.part) }
        switch Merge.integrate(
            version.mergeInput, into: live.map(\.mergeInput), generations: generations)
        {
        case .superseded(let winner):
            if mayBeConcurrent(arriving: version.dot, with: winner, in: scope) {
                queueRewrite(version, of: scope, in: &work, followUps: &followUps)
            }
            for successor in live where successor.dot == winner {
                work.markIfOrderMatters(successor, superseding: version, in: scope)
            }
            let bucket = UndoBucket(scope, of: version, by: winner)
            work.insert(version, in: scope, bytes: bytes, superseded: (winner, bucket))
            if isBehindFrontier {
                outcome.replies += Self.repliesShowing(
                    that: winner, supersedes: version.dot, in: scope, among: live)
            }
            return false
        case .live(let superseded):
            for old in live where superseded.contains(old.dot) {
                if mayBeConcurrent(arriving: version.dot, with: old.dot, in: scope) {
                    queueRewrite(old, of: scope, in: &work, followUps: &followUps)
                }
                work.supersede(old, in: scope, by: version.dot)
                work.markIfOrderMatters(version, superseding: old, in: scope)
                // A peer has overwritten our record. If our log has forked, the peer may have seen
                // a different record with the same sequence number.
                if old.dot.author.node == node, version.dot.author.node != node {
                    followUps.forkLosses.trackSuperseded(
                        old, of: scope, replacedBy: version, now: now, in: work)
                }
            }
            work.insert(version, in: scope, bytes: bytes)
            followUps.handleSystemRecord(version.record, of: scope, root: root, in: &work)
            if version.merge == .counter {
                // Check whether a bounded counter has fallen below zero.
                let counter = KeyName(scope: scope, key: version.record.key)
                FloorBreach.watch(counter, before: live, at: node, in: &work)
            }
            outcome.stored += 1
            return true
        }
    }

    /// Merges a record again that is already stored, and returns whether it is live.
    ///
    /// A peer sends such a record only if the two nodes disagree about whether it is superseded.
    private func remerge(
        _ version: RecordVersion, of scope: Scope, wasLive: Bool, in work: inout Workspace,
        outcome: inout IngestOutcome
    ) -> Bool {
        let generations: ScopeGenerations = work.generations(in: scope)
        let key = KeyName(scope: scope, key: version.record.key)
        let live: [RecordVersion] = work.liveVersions(key)
        if let winner = live.first(where: {
            $0.mergeInput.supersedes(version.mergeInput, generations: generations)
        }) {
            outcome.replies += Self.repliesShowing(
                that: winner.dot, supersedes: version.dot, in: scope, among: live)
            if wasLive { work.supersede(version, in: scope, by: winner.dot) }
            return false
        }
        if wasLive, work.head(LogName(scope: scope, author: version.dot.author)).forkStart != nil {
            // The sender does not know that the log has forked, so send the headers that prove it.
            outcome.replies.append(.evidence(scope, version.dot.author))
        }
        // No live version supersedes the record, so whatever overwrote it has since been removed.
        if !wasLive { work.revive(ScopedVersion(scope: scope, version: version)) }
        for old in live
        where version.mergeInput.supersedes(old.mergeInput, generations: generations) {
            work.supersede(old, in: scope, by: version.dot)
            work.change(.reportKeyChange(key))
        }
        return true
    }

    /// Returns the replies that convince a peer that `winner` supersedes `dot`.
    ///
    /// The winning record is enough if both records are in one log, or if the winner's version
    /// vector includes `dot`. Otherwise the order follows from the list of earlier logs in the
    /// first header of the winner's log, so that header is sent too.
    private static func repliesShowing(
        that winner: Dot, supersedes dot: Dot, in scope: Scope, among live: [RecordVersion]
    ) -> [StreamRequest] {
        let coversDirectly: Bool =
            winner.author == dot.author
            || live.contains { version in
                version.dot == winner
                    && version.record.context.dots.contains {
                        $0.author == dot.author && $0.sequence >= dot.sequence
                    }
            }
        let winningRecord: StreamRequest = .dots(
            scope, winner.author, SyncPart.entries([winner.sequence]))
        return coversDirectly
            ? [winningRecord]
            : [.commits(scope, winner.author, containing: [1], withRecords: false), winningRecord]
    }

    /// Whether two records may lie on different branches of a fork in this process's own log.
    private func mayBeConcurrent(arriving dot: Dot, with other: Dot, in scope: Scope) -> Bool {
        dot.author.node == node && other.author == dot.author
            && ownGenerations.contains(dot.author.generation)
            && !continuedLogs.contains(LogName(scope: scope, author: dot.author))
    }

    /// Queues a record to be written again, so that both branches survive as concurrent versions.
    private func queueRewrite(
        _ version: RecordVersion, of scope: Scope, in work: inout Workspace,
        followUps: inout FollowUps
    ) {
        // The client was told that the write succeeded, so the record must be kept. The newest
        // policy may no longer let this node write, so look for any known policy that does.
        let policies = work.policies(of: scope.namespace, root: root).filter {
            $0.policy.merge == version.merge
        }
        let writablePolicy = policies.first { $0.policy.admits(ownCertificates, to: scope) }
        guard let policy = writablePolicy ?? policies.first else { return }
        followUps.add(
            Rewrite(
                scope: scope, policy: policy.id, originalDot: version.dot, record: version.record,
                merge: version.merge))
    }
}
