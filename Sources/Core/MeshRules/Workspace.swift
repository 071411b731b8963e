// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshTrust

/// A transaction's view of the store: the data that it has read, and its pending changes.
///
/// A transaction cannot query the database. It requests rows with a `ReadSet`, and the results are
/// loaded here. Its writes collect here as `StoreChange`s, for the store to apply. Methods such as
/// `insert` also update the loaded data, so that later jobs of the transaction see earlier writes.
struct Workspace {
    private var loaded = ReadResults()
    /// The loaded records by sequence number, with the pending changes applied. When none were
    /// loaded, updates check `isEmpty` to skip the lookup.
    private var records: [LogName: [UInt64: (version: RecordVersion, isLive: Bool)]] = [:]
    private var generations: [Scope: ScopeGenerations] = [:]
    private var changes: [StoreChange] = []
    private(set) var touchedKeys = TouchedKeys()
    private(set) var logGrowth: LogGrowth = LogGrowth()
    var revisions: ScopeRevisions = ScopeRevisions()
    /// The additions to each scope's `RestoredRecords`.
    var restoredDots: [Scope: Set<Dot>] = [:]
    var counts: RuleCounts = RuleCounts()
    var cache: RuleCache = RuleCache()
    /// Incidents to report to the operator, such as a fork (two commits at one log position).
    var findings: Findings = Findings()
    private var bucketFinder: UndoBucket.Finder = UndoBucket.Finder()
    private var purgeLists: [KeyName: PurgeList] = [:]
    /// Consecutive records share a list, whose key is costly to format.
    private var lastPurgeList: (log: LogName, index: UInt64, list: PurgeList)?

    struct IdentifiedPolicy {
        let id: PolicyID
        let policy: NamespacePolicy
    }

    mutating func load(_ results: ReadResults) {
        loaded = results
        counts.retriesUnverified += results.unreadableIdempotencyEntries
        records = results.records.mapValues { list in
            Dictionary(
                list.map { ($0.version.dot.sequence, $0) }, uniquingKeysWith: { first, _ in first })
        }
        generations = [:]
        purgeLists = [:]
        lastPurgeList = nil
        for (id, nodeLogs) in results.logsByNode {
            generations[id.scope, default: ScopeGenerations()][node: id.node] =
                nodeLogs.generations
        }
    }

    /// Removes the pending changes, for the store to apply before its next reads.
    mutating func takeChanges() -> [StoreChange] { exchange(&changes, with: []) }

    // MARK: Loaded data

    var corruption: Set<CorruptItem> { loaded.corruption }
    var revokedLogs: RevokedLogs { loaded.revokedLogs }
    /// The space used by superseded records, which are retained so that a revoked server's
    /// overwrites can be undone. `UndoClass` and `UndoBucket` are the two levels of the quota.
    var undoClassUsage: [UndoClass: UndoUsage] { loaded.undoClassUsage }
    var undoBucketUsage: [UndoBucket: UndoUsage] { loaded.undoBucketUsage }
    var oldestSuperseded: [SupersededRow] { loaded.oldestSuperseded }
    /// Live records whose signed commit was lost to corruption.
    var unsignedRecords: [ScopedVersion] { loaded.unsignedRecords }
    var commitGaps: [LogName: [CommitGap]] { loaded.commitGaps }
    var supersededByRange: [LogName: [ScopedVersion]] { loaded.supersededByRange }
    var supersededOfNode: [NodeLogsID: [ScopedVersion]] { loaded.supersededOfNode }
    /// Every log of the requested nodes, with its last sequence number (its `frontier`).
    var allLogsOfNodes: [NodeID: [LogName: UInt64]] { loaded.allLogsOfNodes }
    var emptyLogs: Set<LogName> { loaded.emptyLogs }
    var revokedCommits: [LogName: RevokedCommits] { loaded.revokedCommits }

    /// Whether a commit of a revoked node is missing from the inventory of its valid commits.
    func isMissingFromInventory(_ header: CommitHeader, in mesh: MeshID) -> Bool {
        loaded.inventories[header.log].map { !$0.lists(header.id(in: mesh)) } ?? false
    }

    func liveVersions(_ key: RecordKey, in scope: Scope) -> [RecordVersion] {
        liveVersions(KeyName(scope: scope, key: key))
    }

    func liveVersions(_ name: KeyName) -> [RecordVersion] {
        guard let versions = loaded.keys[name] else {
            preconditionFailure("'\(name.key)' was not asked for")
        }
        return versions
    }

    func versionsIfRead(_ key: RecordKey, in scope: Scope) -> [RecordVersion]? {
        loaded.keys[KeyName(scope: scope, key: key)]
    }

    /// A copy in which those of these keys that were not read have no versions; nil if all were.
    func emptyingUnread(_ names: [KeyName]) -> Workspace? {
        let unread: [KeyName] = names.filter { loaded.keys[$0] == nil }
        if unread.isEmpty { return nil }
        var copy: Workspace = self
        for name in unread { copy.loaded.keys[name] = [] }
        return copy
    }

    func counter(_ name: KeyName, writer: WriterGeneration, adding: Increment? = nil) -> CounterView
    {
        CounterView(
            liveVersions(name), summary: cache.subtotal(of: name), writer: writer, adding: adding)
    }

    func generations(in scope: Scope) -> ScopeGenerations {
        generations[scope] ?? ScopeGenerations()
    }

    /// Whether the author's summary of its old logs covers at least this log's first record.
    func isMarkedDeletable(_ log: LogName) -> Bool {
        generations(in: log.scope).isSummarised(log.author, through: 1)
    }

    func nodeLogs(_ id: NodeLogsID) -> NodeLogs { loaded.logsByNode[id] ?? NodeLogs([:]) }

    func head(_ log: LogName) -> LogHead {
        let id = NodeLogsID(scope: log.scope, node: log.author.node)
        return loaded.logsByNode[id]?.heads[log.author.generation] ?? LogHead.none
    }

    func certificates(of node: NodeID) -> [Certificate] { loaded.certificates[node] ?? [] }

    func idempotencyEntry(_ name: String) -> IdempotencyEntry? { loaded.idempotencyEntries[name] }

    func metadata(_ name: String) -> [UInt8]? { loaded.metadata[name] }

    /// How far back this server can recognise retries from its own clients. This is the time of the
    /// oldest request that still has an idempotency entry, or nil if no entry has been evicted yet.
    var entriesEvictedBefore: HybridTime? { loaded.oldestIdempotencyEntry?.attempts?.firstStamp }

    /// Whether the commit or record with this hash was discarded when a fork was resolved.
    func hasLostFork(_ hash: Digest) -> Bool { loaded.losingCommits[hash] != nil }

    /// The offsets of the records that we keep from a commit that lost a fork. We keep the records
    /// in order to return them to their author, which writes them again.
    func retainedOffsets(of losingCommit: Digest) -> Set<Int> {
        loaded.losingCommits[losingCommit] ?? []
    }

    func lastCommit(of log: LogName) -> StoredCommit? { loaded.lastCommits[log] }

    /// The last header of a log, which is available even if its commit has been trimmed.
    func lastHeader(of log: LogName) -> (header: CommitHeader, signature: Signature)? {
        loaded.lastHeaders[log]
    }

    func commits(of log: LogName, overlapping range: ClosedRange<UInt64>) -> [StoredCommit] {
        loaded.commits[log].map { $0.overlapping(range) } ?? []
    }

    func records(
        of log: LogName, in range: ClosedRange<UInt64>
    ) -> [(version: RecordVersion, isLive: Bool)] {
        guard let bySequence = records[log] else { return [] }
        // Iterate over whichever is smaller: this runs for each commit, usually with a short range.
        if range.upperBound - range.lowerBound < UInt64(bySequence.count) {
            return range.compactMap { bySequence[$0] }
        }
        return bySequence.filter { range.contains($0.key) }.sorted { $0.key < $1.key }.map(\.value)
    }

    func liveRecords(of log: LogName, in range: ClosedRange<UInt64>) -> [RecordVersion] {
        records(of: log, in: range).filter(\.isLive).map(\.version)
    }

    /// The rows in a header's range, even if no commit is stored for them.
    func rows(of header: CommitHeader) -> [UInt64: StoredCommit.Row] {
        var rows: [UInt64: StoredCommit.Row] = [:]
        for (version, isLive) in records(of: header.log, in: header.range) {
            rows[version.dot.sequence] = StoredCommit.Row(id: version.id, isLive: isLive)
        }
        return rows
    }

    /// The policies of a namespace that are known, the one for new writes first.
    mutating func policies(of namespace: String, root: RootDocument) -> [IdentifiedPolicy] {
        cache.policies(of: namespace, in: loaded.keys, root: root).identified
    }

    /// The signed policies of a namespace, in the same order; none if they were not loaded.
    mutating func policyDocuments(of namespace: String, root: RootDocument) -> [PolicyDocument] {
        cache.policies(of: namespace, in: loaded.keys, root: root).documents
    }

    mutating func purgeRule(of scope: Scope, root: RootDocument, now: UInt64) -> PurgeRule {
        PurgeRule(policyDocuments(of: scope.namespace, root: root), root: root, now: now)
    }

    /// Whether a central server has listed a record for deletion. The lists are cached, so an entry
    /// that this transaction adds may be missed. The periodic purge then deletes the record later.
    mutating func isOnPurgeList(_ sequence: UInt64, of log: LogName) -> Bool {
        purgeList(of: log, containing: sequence).logs[log.author.generation]?.contains(sequence)
            ?? false
    }

    private mutating func purgeList(of log: LogName, containing sequence: UInt64) -> PurgeList {
        let index: UInt64 = (sequence - 1) / PurgeList.sequencesPerList
        if let last = lastPurgeList, last.index == index, last.log == log { return last.list }
        let listKey = KeyName(listOf: log, containing: sequence)
        let list = purgeLists[listKey] ?? PurgeList(merging: liveVersions(listKey).map(\.record))
        purgeLists[listKey] = list
        lastPurgeList = (log, index, list)
        return list
    }

    // MARK: Changes

    /// Reserves capacity for a peer's commits, to avoid reallocating arrays of large elements.
    mutating func reserve(commits: Int, records count: Int, in log: LogName) {
        if changes.isEmpty { changes.reserveCapacity(commits + 2 * count + 1) }
        if records[log]?.isEmpty == true { records[log]?.reserveCapacity(count) }
        if loaded.commits[log]?.isEmpty == true { loaded.commits[log]?.reserveCapacity(commits) }
    }

    /// Queues a change without updating the loaded data.
    mutating func change(_ change: StoreChange) {
        changes.append(change)
        touchedKeys.add(change)
        logGrowth.add(change)
        revisions.add(change)
        // We cannot see which records these changes affect, so assume that some have a TTL.
        switch change {
        case .revive, .truncateLog: counts.ttlChanges += 1
        default: break
        }
    }

    mutating func insert(
        _ version: RecordVersion, in scope: Scope, bytes: [UInt8],
        superseded: (by: Dot, undo: UndoBucket)? = nil
    ) {
        let log = LogName(scope: scope, author: version.dot.author)
        if !records.isEmpty { records[log]?[version.dot.sequence] = (version, superseded == nil) }
        changes.append(.insert(NewRecord(version, of: log, bytes: bytes, superseded: superseded)))
        guard superseded == nil else { return }
        if version.record.lifetime != nil { counts.ttlChanges += 1 }
        touchedKeys.add(scope, version.record.key)
        loaded.keys[KeyName(scope: scope, key: version.record.key), default: []].append(version)
    }

    mutating func supersede(_ version: RecordVersion, in scope: Scope, by dot: Dot) {
        let bucket = bucketFinder.bucket(scope, of: version, by: dot)
        let log = LogName(scope: scope, author: version.dot.author)
        if !records.isEmpty { records[log]?[version.dot.sequence]?.isLive = false }
        changes.append(.supersede(log, version.dot.sequence, by: dot, bucket))
        touchedKeys.add(scope, version.record.key)
        removeLive(version.dot, of: KeyName(scope: scope, key: version.record.key))
    }

    mutating func revive(_ scoped: ScopedVersion) {
        records[scoped.log]?[scoped.version.dot.sequence]?.isLive = true
        change(.revive(scoped.log, scoped.version.dot.sequence))
        markRestored(scoped.version, in: scoped.scope)
        loaded.keys[KeyName(scope: scoped.scope, key: scoped.version.record.key), default: []]
            .append(scoped.version)
    }

    /// Removes a superseded record, which changes nothing that readers see.
    mutating func removeSuperseded(_ log: LogName, _ sequence: UInt64) {
        changes.append(.remove(log, sequence))
        if !records.isEmpty { records[log]?[sequence] = nil }
    }

    mutating func remove(_ log: LogName, _ sequence: UInt64) {
        change(.remove(log, sequence))
        let loadedKey = records[log]?.removeValue(forKey: sequence)?.version.record.key
        let dot = Dot(author: log.author, sequence: sequence)
        // If the record was not loaded, its key is unknown, so search all loaded keys.
        let candidates: [KeyName] =
            loadedKey.map { [KeyName(scope: log.scope, key: $0)] } ?? Array(loaded.keys.keys)
        for name in candidates where name.scope == log.scope {
            guard loaded.keys[name]?.contains(where: { $0.dot == dot }) == true else { continue }
            removeLive(dot, of: name)
        }
    }

    private mutating func removeLive(_ dot: Dot, of name: KeyName) {
        if loaded.keys[name]?.contains(where: { $0.record.lifetime != nil }) == true {
            counts.ttlChanges += 1
        }
        loaded.keys[name]?.removeAll { $0.dot == dot }
    }

    private mutating func updateLoadedHead(_ log: LogName, _ head: LogHead) {
        let id = NodeLogsID(scope: log.scope, node: log.author.node)
        loaded.logsByNode[id, default: NodeLogs([:])].set(log.author.generation, head)
        generations[log.scope, default: ScopeGenerations()][node: log.author.node] =
            nodeLogs(id).generations
    }

    /// Moves a log's head. The head may have *evidence*: signed headers that are kept to prove a
    /// fork, or to prove that the log is longer than what is stored here.
    mutating func setHead(
        _ log: LogName, _ head: LogHead, header: CommitHeader, signature: Signature
    ) {
        var head = head
        if let evidence = head.evidence, evidence.forkStart == nil,
            evidence.through <= head.frontier
        {
            // The log has caught up with the evidence, which is now redundant.
            head.evidence = nil
            changes.append(.removeEvidence(log))
        }
        let id = NodeLogsID(scope: log.scope, node: log.author.node)
        if head.frontier < self.head(log).frontier { revisions.add(log, at: head.frontier) }
        logGrowth.move(log, to: head.frontier, in: loaded.logsByNode[id])
        changes.append(.setHead(log, head, header, signature))
        loaded.lastHeaders[log] = (header, signature)
        updateLoadedHead(log, head)
    }

    /// What contradictory headers add to the known extent of a fork.
    enum ForkUpdate {
        /// The fork began at this sequence number, which is earlier than was known.
        case began(UInt64)
        /// A branch is longer than was known.
        case wentFurther
    }

    /// Adds contradictory headers to a log's head. Returns nil if they show nothing new.
    mutating func addForkEvidence(_ log: LogName, _ headers: [CommitHeader], in mesh: MeshID)
        -> ForkUpdate?
    {
        var head = head(log)
        guard let evidence = LogHead.Evidence(headers, in: mesh), let forkStart = evidence.forkStart
        else { return nil }
        let isEarlier = forkStart < (head.forkStart ?? .max)
        // Compare with the evidence, since `frontier` moves back if the last commit loses the fork.
        guard isEarlier || evidence.through > (head.evidence?.through ?? 0) else { return nil }
        head.addEvidence(evidence)
        updateLoadedHead(log, head)
        return isEarlier ? .began(forkStart) : .wentFurther
    }

    /// Stores a header as proof that its author has written that far.
    mutating func storeEvidence(_ header: CommitHeader, _ signature: Signature, in mesh: MeshID) {
        var head = head(header.log)
        guard let evidence = LogHead.Evidence([header], in: mesh) else { return }
        head.addEvidence(evidence)
        changes.append(.storeEvidence(header.log, [SignedHeader(header, signature)]))
        updateLoadedHead(header.log, head)
    }

    /// Copies a log's lineage, the list of earlier logs that it follows, from its first commit to
    /// the loaded head. No change is queued, because the list is stored with that commit.
    mutating func adoptLineage(_ firstCommit: CommitHeader) {
        var head = head(firstCommit.log)
        head.lineage = firstCommit.inherits
        updateLoadedHead(firstCommit.log, head)
    }

    /// Stores a commit. Later jobs see it if they have loaded commits of its log.
    mutating func storeCommit(
        _ header: CommitHeader, _ signature: Signature, proof: CommitProof,
        parity: LeafParity, rows: @autoclosure () -> [UInt64: StoredCommit.Row]
    ) {
        change(.storeCommit(header, signature, proof, parity))
        guard loaded.commits[header.log] != nil else { return }
        loaded.commits[header.log]?.put(
            StoredCommit(
                header: header, signature: signature, proof: proof, parity: parity, rows: rows()))
    }

    /// Replaces removed records with their hashes in a commit's proof. Deletes an emptied commit.
    mutating func shrink(_ commit: StoredCommit, without removed: [UInt64: Digest]) {
        var dropped: [Int: Digest] = [:]
        for offset in commit.proof.presentOffsets {
            dropped[offset] = removed[commit.header.sequence(at: offset)]
        }
        let proof = commit.proof.dropping(dropped)
        // Always keep a log's first commit, which orders the log after the author's earlier logs.
        if proof.isEmpty, commit.header.first > 1 {
            removeCommit(commit.header)
        } else if !dropped.isEmpty {
            storeCommit(
                commit.header, commit.signature, proof: proof,
                parity: commit.parity.dropping(dropped),
                rows: commit.rows.filter { removed[$0.key] == nil })
        }
    }

    mutating func removeCommit(_ header: CommitHeader) {
        change(.removeCommit(header.log, first: header.first))
        loaded.commits[header.log]?.remove(first: header.first)
    }

    mutating func add(_ revocation: Revocation) {
        changes.append(.storeRevocation(revocation))
        loaded.revokedLogs.add(revocation)
    }

    mutating func setMetadata(_ name: String, to value: [UInt8]) {
        changes.append(.setMetadata(name, value))
        loaded.metadata[name] = value
    }

    mutating func storeIdempotencyEntry(_ name: String, _ entry: IdempotencyEntry) {
        changes.append(.storeIdempotencyEntry(name, entry))
        loaded.idempotencyEntries[name] = entry
    }
}
