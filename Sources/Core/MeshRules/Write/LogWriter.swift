// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshTrust

/// Appends records to this node's logs, and signs them in as few commits as possible.
///
/// Each scope has at most one draft (unsigned commit), which all jobs of a transaction share. A
/// caller reserves capacity, takes the next dot (author and sequence number), and appends a record.
///
/// Whenever a node may have lost writes, the node starts a new set of logs, called a *generation*.
/// The first commit of a new log lists the earlier logs that it continues (the *lineage*). A write
/// implicitly supersedes the key's earlier versions in the same log and in the lineage.
struct LogWriter {
    var author: LocalAuthor
    /// The commits that were signed, in the form in which peers receive them.
    private(set) var committed: [CommitsMessage] = []
    /// A transaction writes to few scopes, so a search is cheaper than hashing one for each record.
    private var drafts: [CommitDraft] = []

    private let key: SigningKey
    private let root: RootDocument
    private let mesh: MeshID
    private let lineageLengthMax: Int
    private let wallMilliseconds: UInt64

    init(_ context: RuleContext, input: RuleInput) {
        author = LocalAuthor(context.node, input: input)
        key = context.key
        root = context.root
        mesh = context.mesh
        lineageLengthMax = context.lineageLengthMax
        wallMilliseconds = input.wallMilliseconds
    }

    private func draftIndex(of scope: Scope) -> Int? {
        drafts.indices.last { drafts[$0].log.scope == scope }
    }

    // MARK: Generations

    /// The current log or its lineage may have a record that this node cannot read but peers can. A
    /// new write to the same key would supersede the record at the peers by accident. To prevent
    /// the loss, this begins a new generation, unless the transaction has already begun one.
    mutating func avoidSupersedingLostRecords(of scope: Scope, in work: inout Workspace) {
        guard author.isInInitialGeneration,
            OwnLogs(of: author.current, in: scope).coversLostRecord(in: work)
        else { return }
        signDrafts(in: &work)
        author.ensureNewGeneration(in: &work)
    }

    /// Prepares a write to counters, and returns the retention rule that it must obey.
    ///
    /// A generation has one running total for each counter. If that total is in a frozen cell, this
    /// begins a new generation.
    mutating func avoidExtendingFrozenCells(
        _ keys: [RecordKey], of scope: Scope, in work: inout Workspace
    ) -> PurgeRule {
        let rule: PurgeRule = work.purgeRule(of: scope, root: root, now: wallMilliseconds)
        let current: Author = author.current
        for key in keys where rule.isEnabled && author.isInInitialGeneration {
            let live: [RecordVersion] = work.liveVersions(key, in: scope)
            guard live.contains(where: { $0.dot.author == current && rule.isFrozen($0) })
            else { continue }
            signDrafts(in: &work)
            author.ensureNewGeneration(keepingEpoch: true, in: &work)
        }
        return rule
    }

    /// Begins a generation for rewriting the records of forked or corrupt commits. The generation
    /// has no lineage, so the rewritten records do not implicitly supersede newer records.
    mutating func beginRescueGeneration(in work: inout Workspace) {
        signDrafts(in: &work)
        author.beginRescueGeneration(in: &work)
    }

    /// The generations of a scope, including the lineage of a first commit that is still a draft.
    func generations(of scope: Scope, in work: Workspace) -> ScopeGenerations {
        var generations: ScopeGenerations = work.generations(in: scope)
        guard let index = draftIndex(of: scope), !drafts[index].inherits.isEmpty else {
            return generations
        }
        generations[node: author.current.node].add(
            author.current.generation, inherits: drafts[index].inherits)
        return generations
    }

    // MARK: Appending

    /// Signs the scope's draft if the records that follow cannot all join it, or are bulk. A peer
    /// stores a commit in one transaction, so merged batches would delay its small writes.
    mutating func reserve(
        records: Int, bytes: Int, of scope: Scope, under policy: PolicyID, in work: inout Workspace
    ) {
        guard let index = draftIndex(of: scope),
            drafts[index].policy != policy || drafts[index].log.author != author.current
                || !drafts[index].hasCapacity(records: records, bytes: bytes)
                || records > RuleLimits.smallWriteRecordsMax
        else { return }
        let draft: CommitDraft = drafts.remove(at: index)
        sign(draft, in: &work)
    }

    /// What `nextDot` will return. This opens no draft.
    func peekNextDot(of scope: Scope, in work: Workspace) -> Dot {
        draftIndex(of: scope).map { drafts[$0].nextDot } ?? author.dotAfterHead(of: scope, in: work)
    }

    /// Returns the dot of the scope's next record, and opens a draft if there is none.
    mutating func nextDot(
        of scope: Scope, under policy: PolicyID, merge: MergeKind, in work: inout Workspace,
        followUps: inout FollowUps
    ) -> Dot {
        // Access drafts by index. A second reference to one would trigger copy-on-write on append.
        if let index = draftIndex(of: scope) { return drafts[index].nextDot }
        let dot: Dot = author.dotAfterHead(of: scope, in: work)
        var inherits: [LineageEntry] = []
        if dot.sequence == 1, needsLineage(scope, merge: merge, in: &work) {
            let choice: OwnLogs.LineageChoice = OwnLogs(of: author.current, in: scope)
                .chooseLineage(lengthMax: lineageLengthMax, in: work)
            inherits = choice.inherited
            for lineage in choice.toSummarise {
                let header = CommitHeader(
                    summarising: lineage, of: dot.author.node, in: scope, policy: policy)
                sign(summary: header, in: &work, followUps: &followUps)
            }
        }
        let draft = CommitDraft(
            log: LogName(scope: scope, author: dot.author), policy: policy, first: dot.sequence,
            inherits: inherits)
        drafts.append(draft)
        return dot
    }

    private func needsLineage(_ scope: Scope, merge: MergeKind, in work: inout Workspace) -> Bool {
        if author.isInRescueGeneration { return false }
        // In an append-only namespace nothing is superseded. A lineage is then useful only if old
        // records are purged, because it lets the emptied logs be deleted.
        return merge != .log
            || work.purgeRule(of: scope, root: root, now: wallMilliseconds).isEnabled
    }

    /// Adds a record to the scope's draft and merges it into the live versions of its key.
    ///
    /// - Parameter dot: The result of the last call of `nextDot` for the scope.
    mutating func append(
        _ record: Record, at dot: Dot, merge: MergeKind, to scope: Scope, in work: inout Workspace,
        followUps: inout FollowUps
    ) {
        let bytes: [UInt8] = record.encoded
        let id: Digest = Record.id(of: bytes, in: mesh)
        guard let index = draftIndex(of: scope) else { preconditionFailure("no draft is open") }
        drafts[index].append(bytes, id: id)
        let appended = RecordVersion(dot: dot, id: id, record: record, merge: merge)
        let versions: [RecordVersion] = work.liveVersions(record.key, in: scope)
            .filter { $0.isWithin(record.part) }
        if !versions.isEmpty {
            let generations: ScopeGenerations = generations(of: scope, in: work)
            let new: Version = appended.mergeInput
            for version in versions
            where new.supersedes(version.mergeInput, generations: generations) {
                work.supersede(version, in: scope, by: dot)
                if !Self.isNeededForRetries(version, supersededBy: record) {
                    drafts[index].omit(version)
                }
            }
        }
        work.insert(appended, in: scope, bytes: bytes)
        followUps.handleSystemRecord(record, of: scope, root: root, in: &work)
    }

    /// Whether peers need `version` to recognise a client's retry. Otherwise a version that is
    /// overwritten within its own commit is not sent to peers.
    private static func isNeededForRetries(
        _ version: RecordVersion, supersededBy record: Record
    ) -> Bool {
        if let entry = version.cell?.entries.last {
            // Each version of a counter lists its last 64 increments, so every 64th is enough.
            return entry.count.isMultiple(of: UInt64(CounterSpecification.recentMax))
        }
        return RequestInfo(version.record.extensions).map {
            $0.id != RequestInfo(record.extensions)?.id
        } ?? false
    }

    // MARK: Signing

    mutating func signDrafts(in work: inout Workspace) {
        if drafts.isEmpty { return }
        drafts.sort { $0.log.scope < $1.log.scope }
        for draft in exchange(&drafts, with: []) { sign(draft, in: &work) }
    }

    private mutating func sign(_ draft: CommitDraft, in work: inout Workspace) {
        guard !draft.isEmpty else { return }
        let head: LogHead = work.head(draft.log)
        let commit: Commit = draft.signed(after: head.id, with: key, in: mesh)
        work.counts.signatures += 1
        work.storeCommit(
            commit.header, commit.signature, proof: commit.proof, parity: draft.parity,
            rows: draft.rows)
        work.setHead(
            draft.log, head.ending(with: commit.header, in: mesh), header: commit.header,
            signature: commit.signature)
        committed.append(draft.message(of: commit))
    }

    /// Signs a commit without records that lists old logs, so that emptied logs can be deleted.
    private mutating func sign(
        summary header: CommitHeader, in work: inout Workspace, followUps: inout FollowUps
    ) {
        let signature: Signature = key.sign(header.encoded, for: .commit, in: mesh)
        // A summary is a separate log that occupies only sequence number 1.
        let proof = CommitProof(noneOf: header)
        work.storeCommit(
            header, signature, proof: proof, parity: LeafParity(of: [], count: 1), rows: [:])
        work.moveHead(to: header, signature, in: mesh, followUps: &followUps)
        work.counts.signatures += 1
        work.counts.lineageSummaries += 1
        committed.append(
            CommitsMessage(
                scope: header.scope, author: header.author, after: 0, through: 1,
                commits: [Commit(header: header, signature: signature, proof: proof, records: [])]))
    }
}
