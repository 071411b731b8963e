// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// A peer's commit that has passed validation.
struct AdmittedCommit {
    private(set) var commit: Commit
    private(set) var recordHashes: [Digest]
    private(set) var records: [Record]
    let merge: MergeKind

    fileprivate init(_ verified: VerifiedCommit, records: [Record], merge: MergeKind) {
        (commit, recordHashes, self.records, self.merge) = (
            verified.commit, verified.ids, records, merge
        )
    }

    var versions: [RecordVersion] {
        commit.sequences.enumerated().map { index, sequence in
            RecordVersion(
                dot: Dot(author: commit.header.author, sequence: sequence), id: recordHashes[index],
                record: records[index], merge: merge)
        }
    }

    /// Returns the commit with only the records at some indexes.
    ///
    /// - Parameter dropped: The hashes of the other records, by their offsets in the commit.
    func keeping(_ indexes: [Int], dropping dropped: [Int: Digest]) -> AdmittedCommit {
        var rest: AdmittedCommit = self
        rest.commit = Commit(
            header: commit.header, signature: commit.signature,
            proof: commit.proof.dropping(dropped), records: indexes.map { commit.records[$0] })
        (rest.recordHashes, rest.records) = (
            indexes.map { recordHashes[$0] }, indexes.map { records[$0] }
        )
        return rest
    }
}

/// Validates a peer's commit. The article `CommitFormat` specifies the checks and their order.
struct CommitValidator {
    enum Obstacle: Error {
        /// The author is at fault, or only an operator can remove the cause.
        case refused(Refusal)
        /// Replication will deliver what is missing.
        case waits(Dependency)
    }

    /// A passed policy check. The next commit of the message reuses it if the policy is the same.
    struct PolicyCheck {
        fileprivate let policy: PolicyID
        fileprivate let merge: MergeKind
        fileprivate let mayBePurged: Bool
    }

    private let root: RootDocument
    private let purgeFilter: PurgeFilter

    init(_ context: RuleContext, wallMilliseconds: UInt64) {
        root = context.root
        purgeFilter = PurgeFilter(
            root: root, erasures: context.erasures, blocklists: context.purgeBlocklists,
            now: wallMilliseconds)
    }

    /// Validates one commit, and returns it without any records that have been purged or erased.
    ///
    /// - Parameters:
    ///   - certificates: The author's certificates. Must not be empty.
    ///   - previous: The policy check of the message's previous commit, if there is one.
    func admit(
        at index: Int, of received: ReceivedCommits, records: [Record],
        certificates: [Certificate], policyCheck previous: inout PolicyCheck?,
        in work: inout Workspace
    ) throws(Obstacle) -> AdmittedCommit {
        let header: CommitHeader = received.message.commits[index].header
        let policyCheck: PolicyCheck
        if let reusable = previous, reusable.policy == header.policy {
            policyCheck = reusable
        } else {
            policyCheck = try authorize(header, certificates: certificates, in: &work)
            previous = policyCheck
        }
        // A critical extension comes from a newer release, and must not be ignored.
        guard header.extensions.firstCriticalTag == nil else { throw .refused(.newer) }
        guard let verified = received.verified(at: index, in: root.meshID) else {
            throw .refused(.badSignature)
        }
        // A log's first header may say "this log follows my log A up to record 12". We wait for
        // proof that record 12 of A exists, with two exceptions. Counters do not wait, because
        // counter records are merged by content and not by log order. Summaries (commits that mark
        // old logs as deletable) do not wait, because log A may already have been deleted.
        if !header.author.generation.isSummary, policyCheck.merge != .counter {
            for end in header.inheritedEnds { try requireKnown(end, of: header.scope, in: work) }
        }
        for (record, sequence) in zip(records, verified.commit.sequences) {
            let dot = Dot(author: header.author, sequence: sequence)
            try validate(record, at: dot, of: header.scope, merge: policyCheck.merge, in: work)
        }
        let admitted = AdmittedCommit(verified, records: records, merge: policyCheck.merge)
        return policyCheck.mayBePurged ? purgeFilter.filter(admitted, in: &work) : admitted
    }

    private func authorize(
        _ header: CommitHeader, certificates: [Certificate], in work: inout Workspace
    ) throws(Obstacle) -> PolicyCheck {
        let policies = work.policies(of: header.scope.namespace, root: root)
        guard let policy = policies.first(where: { $0.id == header.policy })?.policy else {
            throw .waits(.policy(header.policy, namespace: header.scope.namespace))
        }
        guard policy.has(header.scope) else { throw .refused(.wrongAudience) }
        guard policy.admits(certificates, to: header.scope) else { throw .refused(.notGranted) }
        return PolicyCheck(
            policy: header.policy, merge: policy.merge,
            mayBePurged: purgeFilter.applies(to: header.scope, in: &work))
    }

    private func validate(
        _ record: Record, at dot: Dot, of scope: Scope, merge: MergeKind, in work: Workspace
    ) throws(Obstacle) {
        guard record.extensions.firstCriticalTag == nil else { throw .refused(.newer) }
        guard Self.hasShape(record, of: merge, by: dot.author) else { throw .refused(.wrongMerge) }
        // System documents, such as revocations, have signatures of their own to check.
        do throws(Refusal) {
            try DocumentAdmission.validate(record, in: scope, root: root)
        } catch { throw .refused(error) }
        // An inventory lists the commits of a revoked server that stay valid. It has no signature,
        // so wait for the signed revocation that refers to it.
        if scope.namespace == Inventory.namespace,
            work.revokedLogs.log(ofList: Inventory.name(of: record.body)) == nil
        {
            throw .waits(.revocation)
        }
        for seen in record.context.dots {
            if seen.author == dot.author {
                guard seen.sequence < dot.sequence else { throw .refused(.badContext) }
            } else {
                try requireKnown(seen, of: scope, in: work)
            }
        }
    }

    /// Whether a record is well formed for its merge kind. `part` names a field of an object.
    private static func hasShape(_ record: Record, of merge: MergeKind, by author: Author) -> Bool {
        switch merge {
        case .register: record.part.isEmpty
        case .log: record.part.isEmpty && record.kind == .put && record.context.dots.isEmpty
        case .counter:
            record.part.isEmpty && record.kind == .put && record.context.dots.isEmpty
                && (try? CounterCell(decoding: record.body))?.entries.last?.generation
                    == author.generation
        case .fields: FieldSpecification.admits(record)
        }
    }

    /// Enforces causal delivery: a dot (author and sequence number) that a writer claims to have
    /// seen must be known to exist. Otherwise a peer could invent a dot, and supersede records that
    /// are not written yet.
    ///
    /// The record itself is not required, only a signed header that reaches its sequence number.
    /// Superseded records are not sent, so two logs that name each other could otherwise deadlock.
    private func requireKnown(_ dot: Dot, of scope: Scope, in work: Workspace) throws(Obstacle) {
        let log = LogName(scope: scope, author: dot.author)
        if work.head(log).signedThrough >= dot.sequence { return }
        // The log may have been deleted, leaving only the author's signed summary of its length. If
        // the author signed two conflicting summaries, we have discarded one. The discarded summary
        // may have been the only proof of the dot, so accept the dot.
        let generations: NodeGenerations = work.generations(in: scope)[node: dot.author.node]
        if generations.summarisedEnd(of: dot.author.generation) >= dot.sequence
            || generations.hasForkedSummary
        {
            return
        }
        // If the dot's author is revoked, the proof may never arrive, so accept the dot. We refuse
        // the author's invalid records, and the valid records may be superseded on every server.
        if !DocumentAdmission.holdsSignedDocuments(scope),
            work.revokedLogs.end(of: dot.author, in: scope) != nil
        {
            return
        }
        throw .waits(.record(log, sequence: dot.sequence))
    }
}
