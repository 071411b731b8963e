// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// A read snapshot of the in-memory reference store, which answers every query by a full scan.
final class DictionarySnapshot: RecordSnapshot {
    let state: DictionaryRecords.State
    private let root: RootDocument
    let corruptItems: Set<CorruptItem> = []
    let recordsRead: Int = 0
    var mesh: MeshID { root.meshID }
    let inventories = InventoryCache()
    private(set) var keyReads: Int = 0

    init(_ state: DictionaryRecords.State, _ root: RootDocument) {
        self.state = state
        self.root = root
    }

    func storedVersion(_ log: LogName, _ sequence: UInt64, _ row: DictionaryRecords.Row)
        -> RecordVersion
    {
        RecordVersion(
            dot: Dot(author: log.author, sequence: sequence), id: row.id, record: row.record,
            merge: row.merge)
    }

    func rows(
        where isWanted: (LogName, UInt64, DictionaryRecords.Row) -> Bool
    ) -> [(log: LogName, sequence: UInt64, row: DictionaryRecords.Row)] {
        state.logs.sorted { $0.key < $1.key }.flatMap { log, content in
            content.rows.sorted { $0.key < $1.key }.filter { isWanted(log, $0.key, $0.value) }
                .map { (log, $0.key, $0.value) }
        }
    }

    func fetch(_ needs: ReadSet) -> ReadResults {
        var facts = ReadResults()
        for revocation in state.revocations { facts.revokedLogs.add(revocation) }
        for node in retiredNodes() { facts.revokedLogs.retire(node) }
        for name in needs.keys { facts.keys[name] = versions(of: name).map(\.version) }
        needs.readBatches { names in
            for name in names { facts.keys[name] = versions(of: name).map(\.version) }
            return facts.keys
        }
        for (name, live) in facts.keys {
            for version in live {
                for dot in [version.dot] + version.record.context.dots {
                    let family = NodeLogsID(scope: name.scope, node: dot.author.node)
                    facts.logsByNode[family] = self.family(family)
                }
            }
        }
        for name in needs.logsByNode { facts.logsByNode[name] = family(name) }
        for (log, ranges) in needs.commits { facts.commits[log] = commits(log, ranges) }
        for (log, ranges) in needs.commitsWithoutRows { facts.commits[log] = commits(log, ranges) }
        for (log, ranges) in needs.records {
            let end = [state.logs[log]?.end?.header.range].compactMap(\.self).filter { end in
                ranges.contains { $0.overlaps(end) }
            }
            let ranges = ranges + (facts.commits[log] ?? []).map(\.header.range) + end
            facts.records[log] = rows { $0 == log && ranges.anyContains($1) && $2.bytes.count > 0 }
                .map { (storedVersion($0.log, $0.sequence, $0.row), $0.row.superseded == nil) }
        }
        for log in needs.lastCommits {
            let first = state.logs[log]?.commits.keys.max() ?? 0
            facts.lastCommits[log] = commits(log, [first...max(first, 1)]).last
            facts.lastHeaders[log] = state.logs[log]?.end
        }
        for (log, sequences) in needs.commitGaps {
            let headers = (state.logs[log]?.commits ?? [:]).values.map(\.header)
            facts.commitGaps[log] = sequences.map { sequence in
                CommitGap(
                    before: headers.filter { $0.first < sequence }.max { $0.first < $1.first },
                    after: headers.filter { $0.first > sequence }.min { $0.first < $1.first })
            }
        }
        for node in needs.certificates { facts.certificates[node] = state.certificates[node] }
        for node in needs.allLogsOfNodes {
            for (log, content) in state.logs where log.author.node == node && content.end != nil {
                facts.allLogsOfNodes[node, default: [:]][log] = content.head.frontier
            }
        }
        facts.emptyLogs = needs.emptyLogs.filter { state.logs[$0]?.rows.isEmpty ?? true }
        addSuperseded(needs, &facts)
        for name in needs.losingCommits {
            facts.losingCommits[name] = state.losers[name].map { $0.message?.presentOffsets ?? [] }
        }
        facts.unsignedRecords = rows { log, sequence, row in
            row.superseded == nil && row.merge != .counter
                && state.logs[log]?.holes.contains(sequence) == true
        }.prefix(needs.unsignedRecordsMax).map { scopedVersion($0.log, $0.sequence, $0.row) }
        for name in needs.metadata { facts.metadata[name] = metadata(name) }
        for name in needs.idempotencyEntries {
            facts.idempotencyEntries[name] = state.responses[name]
        }
        try? addInventories(needs, &facts)
        return facts
    }

    private func addSuperseded(_ needs: ReadSet, _ facts: inout ReadResults) {
        let retained = rows { $2.superseded != nil }
        for (log, range) in needs.supersededByRange {
            facts.supersededByRange[log] = retained.filter { entry in
                guard let by = entry.row.superseded?.by else { return false }
                return entry.log.scope == log.scope && by.author == log.author
                    && range.contains(by.sequence)
            }.map { scopedVersion($0.log, $0.sequence, $0.row) }
        }
        for name in needs.supersededOfNode {
            facts.supersededOfNode[name] = retained.filter {
                $0.log.scope == name.scope && $0.log.author.node == name.node
            }.map { scopedVersion($0.log, $0.sequence, $0.row) }
        }
        for entry in retained {
            guard let superseded = entry.row.superseded else { continue }
            facts.undoClassUsage[superseded.undo.undoClass, default: UndoUsage()].rows += 1
            facts.undoClassUsage[superseded.undo.undoClass, default: UndoUsage()].bytes +=
                entry.row.bytes.count
            guard needs.undoBucketUsage else { continue }
            facts.undoBucketUsage[superseded.undo, default: UndoUsage()].rows += 1
            facts.undoBucketUsage[superseded.undo, default: UndoUsage()].bytes +=
                entry.row.bytes.count
        }
        let byAge = retained.sorted {
            ($0.row.superseded?.number ?? 0) < ($1.row.superseded?.number ?? 0)
        }
        for (bucket, count) in needs.oldestSuperseded {
            let oldest = byAge.filter { $0.row.superseded?.undo == bucket }.prefix(count)
            facts.oldestSuperseded += oldest.map {
                SupersededRow(
                    log: $0.log, sequence: $0.sequence, id: $0.row.id, bucket: bucket,
                    byteCount: $0.row.bytes.count, stamp: $0.row.record.stamp)
            }
        }
    }

    private func scopedVersion(_ log: LogName, _ sequence: UInt64, _ row: DictionaryRecords.Row)
        -> ScopedVersion
    {
        ScopedVersion(scope: log.scope, version: storedVersion(log, sequence, row))
    }

    func family(_ name: NodeLogsID) -> NodeLogs {
        var heads: [WriterGeneration: LogHead] = [:]
        for (log, content) in state.logs
        where log.scope == name.scope && log.author.node == name.node && content.end != nil {
            var head = content.head
            head.lineage = content.commits[1]?.header.inherits ?? []
            head.firstCorrupt = content.holes.min()
            heads[log.author.generation] = head
        }
        for (log, headers) in state.evidence
        where log.scope == name.scope && log.author.node == name.node && !headers.isEmpty {
            heads[log.author.generation, default: .none].evidence = LogHead.Evidence(
                headers.map(\.header), in: root.meshID)
        }
        return NodeLogs(heads)
    }

    private func commits(_ log: LogName, _ ranges: [ClosedRange<UInt64>]) -> [StoredCommit] {
        (state.logs[log]?.commits ?? [:]).sorted { $0.key < $1.key }.map(\.value)
            .filter { commit in ranges.contains { $0.overlaps(commit.header.range) } }
            .map { commit in
                var rows: [UInt64: StoredCommit.Row] = [:]
                for (sequence, row) in state.logs[log]?.rows ?? [:]
                where commit.header.range.contains(sequence) {
                    rows[sequence] = .init(id: row.id, isLive: row.superseded == nil)
                }
                return StoredCommit(
                    header: commit.header, signature: commit.signature, proof: commit.proof,
                    parity: commit.parity, rows: rows)
            }
    }

    func versions(of key: KeyName) -> [(version: RecordVersion, position: FeedPosition)] {
        keyReads += 1
        return rows { $0.scope == key.scope && $2.superseded == nil && $2.record.key == key.key }
            .map {
                (storedVersion($0.log, $0.sequence, $0.row), FeedPosition(column: $0.row.position))
            }
    }

    func keys(in scope: Scope, from start: [UInt8], including: Bool, limit: Int) -> [[UInt8]] {
        let all = Set(
            rows { log, _, row in log.scope == scope && row.superseded == nil }.map(
                \.row.record.key))
        return Array(
            all.sorted().map(\.utf8).filter { key in
                start.lexicographicallyPrecedes(key) || (including && key == start)
            }.prefix(limit))
    }

    func hasSiblings(_ key: KeyName) -> Bool {
        rows { $0.scope == key.scope && $2.superseded == nil && $2.record.key == key.key }.count > 1
    }

    func liveRows(in scope: Scope, _ bound: KeyBound, visit: (VerifiedRow) throws -> Bool) throws {
        for key in bound.select(from: keys(in: scope, from: [], including: true, limit: .max)) {
            for row in versions(of: KeyName(scope: scope, key: try RecordKey(validating: key))) {
                if try !visit(VerifiedRow(row.version, at: row.position)) { return }
            }
        }
    }

    func keysWithSiblings(
        in scope: Scope, after start: [UInt8], limit: Int
    ) -> (keys: [[UInt8]], next: [UInt8]?) {
        let seen = keys(in: scope, from: start, including: false, limit: limit + 1)
        let page = seen.prefix(limit)
        let conflicted = page.filter { bytes in
            rows { $0.scope == scope && $2.superseded == nil && $2.record.key.utf8 == bytes }.count
                > 1
        }
        return (conflicted, seen.count > limit ? page.last : nil)
    }

    func heads(in scope: Scope, limit: Int) -> [(log: LogName, head: LogHead)] {
        let counted = Set(trie(of: scope).states.map(\.author).filter { !$0.generation.isSummary })
        let logs = state.logs.filter { $0.key.scope == scope && counted.contains($0.key.author) }
        func last(_ log: DictionaryRecords.Log) -> UInt64 {
            log.rows.values.map(\.position).max() ?? 0
        }
        return logs.sorted { last($0.value) > last($1.value) }.prefix(limit).map { log, held in
            (
                log,
                family(NodeLogsID(scope: scope, node: log.author.node)).heads[
                    log.author.generation]
                    ?? held.head
            )
        }
    }

    func firstFeedPosition(
        of log: LogName, after sequence: UInt64, limit: Int
    ) -> (position: FeedPosition?, count: Int) {
        let live = rows { $0 == log && $1 > sequence && $2.superseded == nil }.prefix(limit)
        return (live.map(\.row.position).min().map { FeedPosition(column: $0) }, live.count)
    }

    func feed(after position: FeedPosition, limit: Int) -> [FeedEntry] {
        DictionaryFeed(snapshot: self).feed(after: position, limit: limit)
    }

    func feedPositions(in scope: Scope, from low: [UInt8], before high: [UInt8], limit: Int)
        -> [FeedPosition]
    {
        DictionaryFeed(snapshot: self).feedPositions(
            in: scope, from: low, before: high, limit: limit)
    }

    func feedScopes() -> [Scope] {
        Set(state.logs.keys.map(\.scope)).union(state.notices.keys.map(\.scope)).sorted()
    }

    func resume(_ position: FeedPosition, of epoch: [UInt8]) -> FeedPosition? {
        guard let index = state.epochs.firstIndex(where: { $0.name == epoch }) else { return nil }
        let end = state.epochs[(index + 1)...].first?.start ?? state.position
        guard position.column <= end else { return nil }
        let isBound =
            [0, end].contains(position.column)
            || state.epochs.contains { $0.start == position.column }
        return isBound || hasEntry(position.column) ? position : nil
    }

    /// Whether any record or removal notice has this feed position.
    private func hasEntry(_ number: UInt64) -> Bool {
        state.notices.values.contains(number)
            || state.logs.values.contains { log in
                log.rows.values.contains { $0.position == number || $0.superseded?.0 == number }
            }
    }

    func commits(
        of log: LogName, after sequence: UInt64, limit: Int
    ) -> (commits: [StoredCommit], next: UInt64?) {
        let all = Array(commits(log, [(sequence + 1)...(1 << 62)]).prefix(limit))
        return (all, all.count < limit ? nil : all.last?.header.last)
    }

    func commit(of log: LogName, containing sequence: UInt64) -> StoredCommit? {
        commits(log, [sequence...sequence]).first
    }

    func rows(of log: LogName, in range: ClosedRange<UInt64>) -> [StoredRow] {
        rows { $0 == log && range.contains($1) && $2.bytes.count > 0 }.map {
            StoredRow(
                RecordVersion(
                    dot: Dot(author: log.author, sequence: $0.sequence), id: $0.row.id,
                    record: $0.row.record, merge: $0.row.merge),
                bytes: $0.row.bytes, isLive: $0.row.superseded == nil,
                position: FeedPosition(column: $0.row.superseded?.number ?? $0.row.position))
        }
    }

    func metadata(_ name: String) -> [UInt8]? { state.marks[name] }

    func lastRemovals(of scope: Scope?, through last: FeedPosition, limit: Int)
        -> [Scope: FeedPosition]
    {
        let all = state.selectNotices(of: scope, through: last).sorted { $0.value < $1.value }
        let oldest = all.prefix(limit).map { ($0.key.scope, FeedPosition(column: $0.value)) }
        return Dictionary(oldest) { $1 }
    }

    func end(
        of log: LogName
    ) -> (frontier: UInt64, header: CommitHeader, signature: Signature)? {
        guard let content = state.logs[log], let end = content.end else { return nil }
        return (content.head.frontier, end.header, end.signature)
    }

    func commits(
        afterScrub cursor: ScrubCursor, limit: Int
    ) -> (commits: [StoredCommit], next: ScrubCursor?) { ([], nil) }

    func knownCounts() -> [Scope: UInt64] {
        Dictionary(grouping: state.logs.values.compactMap(\.end?.header), by: \.scope).mapValues {
            ComparedLogs.knownCount(
                ends: $0.map { Dot(author: $0.author, sequence: $0.last) },
                summaries: $0.filter(\.author.generation.isSummary))
        }
    }

    func liveCount(in scope: Scope) -> Int {
        rows { log, _, row in log.scope == scope && row.superseded == nil }.count
    }

    func lostRecordCount(in scope: Scope?) -> Int {
        state.logs.filter { scope == nil || $0.key.scope == scope }.reduce(0) {
            $0 + $1.value.holes.count
        }
    }

    func logsWithEvidence(in scope: Scope?) -> [LogName] {
        state.evidence.filter { !$0.value.isEmpty && (scope == nil || $0.key.scope == scope) }
            .keys.sorted()
    }

    func evidence(of log: LogName) -> [(header: CommitHeader, signature: Signature)] {
        state.evidence[log] ?? []
    }
    func nodesWithLosingCommits() -> [NodeID] {
        Set(state.losers.values.filter { $0.message != nil }.map(\.node)).sorted()
    }
    func losingCommits(
        of node: NodeID, after number: UInt64, limit: Int
    ) -> [(number: UInt64, message: CommitsMessage?)] {
        state.losers.values.filter { $0.node == node && $0.number > number && $0.message != nil }
            .sorted { $0.number < $1.number }.prefix(limit).map { ($0.number, $0.message) }
    }
    func certificates() -> [Certificate] { state.certificates.values.flatMap(\.self) }
    func revocations() -> [Revocation] { state.revocations.filter(\.isTrusted) }

    func retiredCertificates() -> [Certificate] {
        state.certificates.values.flatMap(\.self).filter {
            root.hasAllowlist && Certificate.isRetired($0.encoded, root: root)
        }
    }

    func retiredNodes() -> [NodeID] {
        guard root.hasAllowlist else { return [] }
        return state.certificates.filter { _, list in
            list.allSatisfy { Certificate.isRetired($0.encoded, root: root) }
        }.map(\.key)
    }
    func byteCount() -> Int { 0 }

    // MARK: RecordIndex

    func scopes() -> [Scope] {
        Set(state.logs.filter { $0.value.end != nil }.keys.map(\.scope)).sorted()
    }

    private func live(_ log: LogName) -> [UInt64: Digest] {
        (state.logs[log] ?? .init()).rows.filter {
            $0.value.superseded == nil && state.logs[log]?.holes.contains($0.key) != true
        }.mapValues(\.id)
    }

    func trie(of scope: Scope) -> AuthorTrie {
        var logs = ComparedLogs(
            state.logs.filter { $0.key.scope == scope && $0.value.end != nil }.map { log, content in
                let height = DigestTree.height(of: content.head.frontier)
                return LogState(
                    author: log.author, frontier: content.head.frontier,
                    root: subtreeHash(live(log), level: height, index: 0))
            })
        for (log, content) in state.logs where log.scope == scope && log.author.generation.isSummary
        {
            if let header = content.end?.header { logs.set(summary: header) }
        }
        return logs.trie
    }

    func children(of author: Author, in scope: Scope, level: Int, index: UInt64) -> [Digest] {
        let live = live(LogName(scope: scope, author: author))
        return (0..<DigestTree.fanOut).map {
            subtreeHash(live, level: level - 1, index: index * DigestTree.fanOut + $0)
        }
    }

    func liveBits(of author: Author, in scope: Scope, leaf: UInt64) -> LeafBits {
        var bits: UInt64 = 0
        for sequence in live(LogName(scope: scope, author: author)).keys
        where (sequence - 1) / DigestTree.leafSpan == leaf {
            bits |= 1 << ((sequence - 1) % DigestTree.leafSpan)
        }
        return LeafBits(bits)
    }
}

extension [ClosedRange<UInt64>] {
    fileprivate func anyContains(_ value: UInt64) -> Bool { contains { $0.contains(value) } }
}

private func subtreeHash(_ live: [UInt64: Digest], level: Int, index: UInt64) -> Digest {
    guard level > 0 else {
        let first = index * DigestTree.leafSpan + 1
        let records = live.filter { ($0.key - 1) / DigestTree.leafSpan == index }
            .sorted { $0.key < $1.key }.map { (UInt8($0.key - first), $0.value) }
        return DigestTree.hash(leaf: index, records: records.map { (offset: $0.0, id: $0.1) })
    }
    let span = (0..<level).reduce(DigestTree.leafSpan) { span, _ in span * DigestTree.fanOut }
    guard live.keys.contains(where: { ($0 - 1) / span == index }) else { return .zero }
    return DigestTree.hash(
        index: index,
        children: (0..<DigestTree.fanOut).map {
            subtreeHash(live, level: level - 1, index: index * DigestTree.fanOut + $0)
        })
}

extension KeyBound {
    fileprivate func select(from sorted: [[UInt8]]) -> [[UInt8]] {
        switch self {
        case .from(let low): sorted.filter { !$0.lexicographicallyPrecedes(low) }
        case .before(let high): sorted.filter { $0.lexicographicallyPrecedes(high) }.reversed()
        }
    }
}

extension VerifiedRow {
    fileprivate init(_ version: RecordVersion, at position: FeedPosition) throws {
        guard let record = EncodedRecord(version.record.encoded) else {
            throw WireError.invalid("record")
        }
        self.init(
            record, id: version.id, dot: version.dot, merge: version.merge, position: position)
    }
}
