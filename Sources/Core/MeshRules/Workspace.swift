// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshTrust

/// What a transaction knows and what it has changed so far, each change also in what it knows.
struct Workspace {
    private var facts = Facts()
    /// The records of logs that were asked for, as the changes so far leave them.
    private var records: [LogName: [UInt64: (held: HeldVersion, isLive: Bool)]] = [:]
    private var lives: [Scope: ScopeLives] = [:]
    private var changes: [Change] = []
    private(set) var touched = TouchedKeys()
    private(set) var growth: LogGrowth = LogGrowth()
    /// The metrics of the changes so far.
    var counts: RuleCounts = RuleCounts()
    var cache: RuleCache = RuleCache()
    var findings: Findings = Findings()
    private var shares: UndoShare.Finder = UndoShare.Finder()
    private var purgeLists: [KeyName: PurgeList] = [:]

    /// A policy of a namespace with its name.
    struct NamedPolicy {
        let id: PolicyID
        let policy: NamespacePolicy
    }

    /// Takes a new answer of the store, in the place of what was known.
    mutating func absorb(_ new: Facts) {
        facts = new
        records = new.records.mapValues { list in
            Dictionary(
                list.map { ($0.held.dot.sequence, $0) }, uniquingKeysWith: { first, _ in first })
        }
        lives = [:]
        purgeLists = [:]
        for (name, family) in new.families {
            lives[name.scope, default: ScopeLives()][node: name.node] = family.lives
        }
    }

    /// Hands over what is to be changed; what was known is out of date with it.
    mutating func takeChanges() -> [Change] {
        defer { changes = [] }
        return changes
    }

    // MARK: Facts

    var damage: Set<Damage> { facts.damage }
    var revoked: RevokedLogs { facts.revoked }
    var undoUsage: [UndoClass: UndoUsage] { facts.undoUsage }
    var undoShares: [UndoShare: UndoUsage] { facts.undoShares }
    var oldest: [KeptPlace] { facts.oldest }
    var unproven: [KeptVersion] { facts.unproven }
    var gaps: [LogName: [CommitGap]] { facts.gaps }
    var undo: [LogName: [KeptVersion]] { facts.undo }
    var kept: [FamilyName: [KeptVersion]] { facts.kept }
    var logsOf: [NodeID: [LogName: UInt64]] { facts.logsOf }
    var emptyLogs: Set<LogName> { facts.emptyLogs }
    var strays: [LogName: Strays] { facts.strays }

    /// Whether a commit of a revoked node is missing from the inventory of its valid commits.
    func isStray(_ header: CommitHeader, in mesh: MeshID) -> Bool {
        facts.inventories[header.log].map { !$0.lists(header.id(in: mesh)) } ?? false
    }

    func live(_ key: RecordKey, in scope: Scope) -> [HeldVersion] {
        live(KeyName(scope: scope, key: key))
    }

    func live(_ name: KeyName) -> [HeldVersion] {
        guard let versions = facts.keys[name] else {
            preconditionFailure("'\(name.key)' was not asked for")
        }
        return versions
    }

    func counter(_ name: KeyName, writer: Life, adding: Increment? = nil) -> CounterView {
        CounterView(live(name), summary: cache.summary(of: name), writer: writer, adding: adding)
    }

    func lives(in scope: Scope) -> ScopeLives { lives[scope] ?? ScopeLives() }

    func family(_ name: FamilyName) -> Family { facts.families[name] ?? Family([:]) }

    func head(_ log: LogName) -> LogHead {
        let name = FamilyName(scope: log.scope, node: log.author.node)
        return facts.families[name]?.heads[log.author.life] ?? LogHead.none
    }

    func certificates(of node: NodeID) -> [Certificate] { facts.certificates[node] ?? [] }

    func answer(_ name: String) -> StoredAnswer? { facts.idempotency[name] }

    func mark(_ name: String) -> [UInt8]? { facts.marks[name] }

    /// The time before which this server has dropped the answers to its clients' requests.
    var forgottenBefore: HybridTime? { facts.oldestAnswer?.trace?.origin }

    func isLoser(_ name: Digest) -> Bool { facts.losers[name] != nil }

    /// With which of its records a commit that lost its place is kept for its author.
    func recordsKept(of loser: Digest) -> Set<Int> { facts.losers[loser] ?? [] }

    func lastCommit(of log: LogName) -> HeldCommit? { facts.lastCommits[log] }

    /// The header with which a log ends, also where nothing of its commit is kept any more.
    func end(of log: LogName) -> (header: CommitHeader, signature: Signature)? { facts.ends[log] }

    func commits(of log: LogName, overlapping range: ClosedRange<UInt64>) -> [HeldCommit] {
        facts.commits[log].map { $0.overlapping(range) } ?? []
    }

    func records(
        of log: LogName, in range: ClosedRange<UInt64>
    ) -> [(held: HeldVersion, isLive: Bool)] {
        guard let known = records[log] else { return [] }
        // A commit's range is short, and asked for again for each commit of a message.
        if range.upperBound - range.lowerBound < UInt64(known.count) {
            return range.compactMap { known[$0] }
        }
        return known.filter { range.contains($0.key) }.sorted { $0.key < $1.key }.map(\.value)
    }

    /// The rows in a header's range, even if no commit is stored for them.
    func rows(of header: CommitHeader) -> [UInt64: HeldCommit.Row] {
        var rows: [UInt64: HeldCommit.Row] = [:]
        for (held, isLive) in records(of: header.log, in: header.range) {
            rows[held.dot.sequence] = HeldCommit.Row(id: held.id, isLive: isLive)
        }
        return rows
    }

    /// The policies of a namespace that are known, the one for new writes first.
    mutating func policies(of namespace: String, root: RootDocument) -> [NamedPolicy] {
        cache.policies(of: namespace, in: facts.keys, root: root).named
    }

    /// The signed policies of a namespace, in the same order; none if they were not asked for.
    mutating func policyDocuments(of namespace: String, root: RootDocument) -> [PolicyDocument] {
        cache.policies(of: namespace, in: facts.keys, root: root).documents
    }

    mutating func purgeRule(of scope: Scope, root: RootDocument, now: UInt64) -> PurgeRule {
        PurgeRule(policyDocuments(of: scope.namespace, root: root), root: root, now: now)
    }

    /// Whether a purge list names a record. The sweep catches what a list of this same transaction
    /// adds.
    mutating func isListed(_ sequence: UInt64, of log: LogName) -> Bool {
        let name = KeyName(listOf: log, holding: sequence)
        let list = purgeLists[name] ?? PurgeList(uniting: live(name).map(\.record))
        purgeLists[name] = list
        return list.logs[log.author.life]?.contains(sequence) ?? false
    }

    // MARK: Changes

    /// Makes room for a peer's commits, because growing moves every large element.
    mutating func reserve(commits: Int, records count: Int, in log: LogName) {
        if changes.isEmpty { changes.reserveCapacity(commits + 2 * count + 1) }
        if records[log]?.isEmpty == true { records[log]?.reserveCapacity(count) }
        if facts.commits[log]?.isEmpty == true { facts.commits[log]?.reserveCapacity(commits) }
    }

    mutating func change(_ change: Change) {
        changes.append(change)
        touched.add(change)
        growth.add(change)
        switch change {
        case .revive, .removePast: counts.lifetimeChanges += 1
        default: break
        }
    }

    mutating func insert(
        _ held: HeldVersion, in scope: Scope, bytes: [UInt8],
        superseded: (by: Dot, undo: UndoShare)? = nil
    ) {
        let log = LogName(scope: scope, author: held.dot.author)
        if !records.isEmpty { records[log]?[held.dot.sequence] = (held, superseded == nil) }
        changes.append(.insert(NewRecord(held, of: log, bytes: bytes, superseded: superseded)))
        guard superseded == nil else { return }
        if held.record.lifetime != nil { counts.lifetimeChanges += 1 }
        touched.add(scope, held.record.key)
        facts.keys[KeyName(scope: scope, key: held.record.key), default: []].append(held)
    }

    mutating func supersede(_ held: HeldVersion, in scope: Scope, by dot: Dot) {
        let undo = shares.share(scope, of: held, by: dot)
        let log = LogName(scope: scope, author: held.dot.author)
        if !records.isEmpty { records[log]?[held.dot.sequence]?.isLive = false }
        changes.append(.supersede(log, held.dot.sequence, by: dot, undo))
        touched.add(scope, held.record.key)
        forget(held.dot, of: KeyName(scope: scope, key: held.record.key))
    }

    mutating func revive(_ kept: KeptVersion) {
        let log = LogName(scope: kept.scope, author: kept.held.dot.author)
        records[log]?[kept.held.dot.sequence]?.isLive = true
        change(.revive(log, kept.held.dot.sequence))
        facts.keys[KeyName(scope: kept.scope, key: kept.held.record.key), default: []]
            .append(kept.held)
    }

    /// Removes a superseded record, which changes nothing that readers see.
    mutating func removeSuperseded(_ log: LogName, _ sequence: UInt64) {
        changes.append(.remove(log, sequence))
        if !records.isEmpty { records[log]?[sequence] = nil }
    }

    /// Takes a row away, wherever it is among what is known.
    mutating func remove(_ log: LogName, _ sequence: UInt64) {
        change(.remove(log, sequence))
        let known = records[log]?.removeValue(forKey: sequence)?.held.record.key
        let dot = Dot(author: log.author, sequence: sequence)
        for name in known.map({ [KeyName(scope: log.scope, key: $0)] }) ?? Array(facts.keys.keys)
        where name.scope == log.scope
            && facts.keys[name]?.contains(where: { $0.dot == dot }) == true
        {
            forget(dot, of: name)
        }
    }

    private mutating func forget(_ dot: Dot, of name: KeyName) {
        if facts.keys[name]?.contains(where: { $0.record.lifetime != nil }) == true {
            counts.lifetimeChanges += 1
        }
        facts.keys[name]?.removeAll { $0.dot == dot }
    }

    /// What is known of a log from here on, for later jobs of the transaction.
    private mutating func update(_ log: LogName, _ head: LogHead) {
        let name = FamilyName(scope: log.scope, node: log.author.node)
        facts.families[name, default: Family([:])].set(log.author.life, head)
        lives[log.scope, default: ScopeLives()][node: log.author.node] = family(name).lives
    }

    mutating func set(
        _ log: LogName, _ head: LogHead, header: CommitHeader, signature: Signature
    ) {
        var head = head
        if let shown = head.shown, shown.forksAt == nil, shown.through <= head.frontier {
            // The log itself shows as much now.
            head.shown = nil
            changes.append(.forgetEvidence(log))
        }
        let name = FamilyName(scope: log.scope, node: log.author.node)
        growth.move(log, to: head.frontier, in: facts.families[name])
        changes.append(.head(log, head, header, signature))
        facts.ends[log] = (header, signature)
        update(log, head)
    }

    /// What headers show that two machines wrote.
    enum ForkNews {
        /// They wrote from this place on, earlier than was known.
        case began(UInt64)
        /// They went further than was known.
        case wentFurther
    }

    /// Two machines wrote in a log, as headers show.
    mutating func fork(_ log: LogName, _ headers: [CommitHeader], in mesh: MeshID) -> ForkNews? {
        var head = head(log)
        guard let shown = LogHead.Shown(headers, in: mesh), let first = shown.forksAt else {
            return nil
        }
        let isEarlier = first < head.forksAt ?? .max
        // The end of the log may be one of the two, and go.
        guard isEarlier || shown.through > head.shown?.through ?? 0 else { return nil }
        head.show(shown)
        update(log, head)
        return isEarlier ? .began(first) : .wentFurther
    }

    /// A header is kept, which proves that its author has written that far.
    mutating func witness(_ header: CommitHeader, _ signature: Signature, in mesh: MeshID) {
        var head = head(header.log)
        guard let shown = LogHead.Shown([header], in: mesh) else { return }
        head.show(shown)
        changes.append(.evidence(header.log, [SignedHeader(header, signature)]))
        update(header.log, head)
    }

    /// What the first commit of a log says of the node's earlier lives; it is kept with the commit.
    mutating func inherit(_ first: CommitHeader) {
        var head = head(first.log)
        head.inherits = first.inherits
        update(first.log, head)
    }

    /// A commit that is kept; later jobs of the transaction find it, if they asked for its log.
    mutating func keep(
        _ header: CommitHeader, _ signature: Signature, proof: CommitProof,
        parity: LeafParity, rows: @autoclosure () -> [UInt64: HeldCommit.Row]
    ) {
        change(.commit(header, signature, proof, parity))
        guard facts.commits[header.log] != nil else { return }
        facts.commits[header.log]?.put(
            HeldCommit(
                header: header, signature: signature, proof: proof, parity: parity, rows: rows()))
    }

    /// Replaces removed records of a commit with their hashes, and drops it if it has none left.
    mutating func shrink(_ commit: HeldCommit, without removed: [UInt64: Digest]) {
        var dropped: [Int: Digest] = [:]
        for offset in commit.proof.presentOffsets {
            dropped[offset] = removed[commit.header.sequence(at: offset)]
        }
        let proof = commit.proof.dropping(dropped)
        // The first commit stays for what it says of the lives before.
        if proof.isEmpty, commit.header.first > 1 {
            removeCommit(commit.header)
        } else if !dropped.isEmpty {
            keep(
                commit.header, commit.signature, proof: proof,
                parity: commit.parity.dropping(dropped),
                rows: commit.rows.filter { removed[$0.key] == nil })
        }
    }

    mutating func removeCommit(_ header: CommitHeader) {
        change(.removeCommit(header.log, first: header.first))
        facts.commits[header.log]?.remove(first: header.first)
    }

    mutating func add(_ revocation: Revocation) {
        changes.append(.revocation(revocation))
        facts.revoked.add(revocation)
    }

    mutating func setMark(_ name: String, to value: [UInt8]) {
        changes.append(.mark(name, value))
        facts.marks[name] = value
    }

    mutating func remember(_ name: String, _ answer: StoredAnswer) {
        changes.append(.answer(name, answer))
        facts.idempotency[name] = answer
    }
}
