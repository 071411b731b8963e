// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// Whether a peer's commit may be taken: the questions of the article `CommitFormat`, in its order.
extension RecordTransaction {
    /// Why a commit is not taken now.
    enum Obstacle: Error {
        /// Its author's fault, or something that only an operator changes.
        case refused(Refusal)
        /// Something that will come by itself.
        case waits(Dependency)
    }

    /// A commit that may be taken.
    struct Admitted {
        let commit: Commit
        let ids: [Digest]
        let records: [Record]
        let merge: MergeKind
    }

    func judge(
        _ commit: Commit, _ records: [Record], certificates: [Certificate],
        policies: [Workspace.NamedPolicy]
    ) throws(Obstacle) -> Admitted {
        let header = commit.header
        guard let named = policies.first(where: { $0.id == header.policy }) else {
            throw .waits(.policy(header.policy, namespace: header.scope.namespace))
        }
        let policy = named.policy
        guard policy.has(header.scope) else { throw .refused(.wrongAudience) }
        guard policy.admits(certificates, to: header.scope) else { throw .refused(.notGranted) }
        guard header.extensions.critical == nil else { throw .refused(.newer) }
        // Who is admitted has shown a certificate.
        guard let ids = commit.verifiedIDs(in: context.mesh),
            header.isSignedByMember(commit.signature, in: context.mesh)
        else { throw .refused(.badSignature) }
        // A seal stands for logs that may be gone, and a counter's cell says itself what it counts.
        if !header.author.life.isSeal, policy.merge != .counter {
            for end in header.inheritedEnds { try require(end, in: header.scope) }
        }
        for (index, sequence) in commit.sequences.enumerated() {
            let dot = Dot(author: header.author, sequence: sequence)
            try judge(records[index], at: dot, in: header.scope, policy.merge)
        }
        return Admitted(commit: commit, ids: ids, records: records, merge: policy.merge)
    }

    private func judge(
        _ record: Record, at dot: Dot, in scope: Scope, _ merge: MergeKind
    ) throws(Obstacle) {
        guard record.extensions.critical == nil else { throw .refused(.newer) }
        guard Self.fits(record, of: dot.author, merge) else { throw .refused(.wrongMerge) }
        do throws(Refusal) {
            try DocumentAdmission.judge(record, in: scope, root: context.root)
        } catch { throw .refused(error) }
        // Nobody signs a list but whoever signs the revocation that names it.
        if scope.namespace == Inventory.namespace,
            work.revoked.log(ofList: Inventory.name(of: record.body)) == nil
        {
            throw .waits(.revocation)
        }
        for seen in record.context.dots {
            if seen.author == dot.author {
                guard seen.sequence < dot.sequence else { throw .refused(.badContext) }
            } else {
                try require(seen, in: scope)
            }
        }
    }

    /// Whether a record is what its namespace's merge kind has.
    private static func fits(_ record: Record, of author: Author, _ merge: MergeKind) -> Bool {
        switch merge {
        case .register: record.part.isEmpty
        case .log:
            record.part.isEmpty && record.kind == .put && record.context.dots.isEmpty
        case .counter:
            record.part.isEmpty && record.kind == .put && record.context.dots.isEmpty
                && (try? CounterCell(decoding: record.body))?.entries.last?.life == author.life
        case .fields: FieldSpecification.admits(record)
        }
    }

    /// Admission is causal: what a record says that its writer had seen must be known here, or at
    /// least proven by a header that its author has signed, so that nobody can make up a place that
    /// was never written, and harm a key with it.
    ///
    /// A header is proof enough, and is needed: what was superseded is not sent, so of two logs
    /// that name each other neither might go on first.
    private func require(_ dot: Dot, in scope: Scope) throws(Obstacle) {
        let log = LogName(scope: scope, author: dot.author)
        if work.head(log).provenTo >= dot.sequence { return }
        // A seal that has lost its place to another may have been the only proof.
        let lives = work.lives(in: scope)[node: dot.author.node]
        if lives.sealedEnd(of: dot.author.life) >= dot.sequence || lives.hasForkedSeal { return }
        // Past the cut of a revoked node nothing will ever come; up to it the operator's signature
        // stands for what may have been superseded everywhere.
        if !DocumentAdmission.appliesTo(scope),
            work.revoked.end(of: dot.author, in: scope) != nil
        {
            return
        }
        throw .waits(.place(log, sequence: dot.sequence))
    }
}
