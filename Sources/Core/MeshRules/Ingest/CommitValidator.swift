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

/// Validates a peer's commit, with the checks of the article `CommitFormat` in their order there.
struct CommitValidator {
    enum Obstacle: Error {
        /// The author is at fault, or only an operator can remove the cause.
        case refused(Refusal)
        /// Replication will deliver what is missing.
        case waits(Dependency)
    }

    /// The result of the policy check, which later commits of a message reuse under that policy.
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

    /// Returns the commit without the records that retention (a purge) or an erasure has removed.
    ///
    /// - Parameters:
    ///   - certificates: Those of the author, who must have at least one.
    ///   - previous: The result for the previous commit of the same message; nil for the first.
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
        // A new log may supersede its node's earlier logs, whose ends its first header lists. Wait
        // until those ends are known, with two exceptions. Counter records supersede each other by
        // their content, not by the order of logs. A *summary* is an empty commit that lists old
        // logs so that they can be deleted, so those logs may never arrive.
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
        // If the log was deleted, a summary states its length. If the node signed two conflicting
        // summaries, accept any dot, because the discarded summary may have been its only proof.
        let generations: NodeGenerations = work.generations(in: scope)[node: dot.author.node]
        if generations.summarisedEnd(of: dot.author.generation) >= dot.sequence
            || generations.hasForkedSummary
        {
            return
        }
        // Accept any dot of a revoked author, as the wait might never end. Records past the signed
        // cutoff are refused, and those before it may be superseded on every server.
        if !DocumentAdmission.holdsSignedDocuments(scope),
            work.revokedLogs.end(of: dot.author, in: scope) != nil
        {
            return
        }
        throw .waits(.record(log, sequence: dot.sequence))
    }
}
