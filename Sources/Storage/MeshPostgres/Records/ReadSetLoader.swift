// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules

/// Loads a `ReadSet`, the data that a transaction step has requested, in at most two round trips,
/// plus one for each step of `ReadSet.readBatches`.
///
/// Queries are queued first and sent together. Each has a `Collector`, which copies its result into
/// `ReadResults`. `ReadSet` documents the kinds of read; add a new one to `queueIndependent`.
struct ReadSetLoader {
    private typealias Collector = (inout ReadResults) throws -> Void

    private let session: Session
    private let records: RecordQueries
    private let commits: CommitQueries
    private let logs: LogQueries
    private let liveRecords: LiveRecordCache

    init(_ session: Session, liveRecords: LiveRecordCache = LiveRecordCache()) {
        self.liveRecords = liveRecords
        self.session = session
        records = RecordQueries(session: session)
        commits = CommitQueries(session: session)
        logs = LogQueries(session: session)
    }

    /// Leaves out what callers add themselves: certificates, revocations, inventories, quota usage.
    ///
    /// - Parameter cache: The known log heads. Heads that had to be read are added to it.
    func load(_ reads: ReadSet, logsByNode cache: inout [NodeLogsID: NodeLogs]) throws
        -> ReadResults
    {
        var loaded = ReadResults()
        let requestedHeads = logs.logsByNode(reads.logsByNode.filter { cache[$0] == nil })
        for collect in queueIndependent(reads) + queueCommits(reads) { try collect(&loaded) }
        cache.merge(try requestedHeads.get()) { $1 }
        try reads.readBatches { names in
            for (name, rows) in try records.versions(of: names, cache: liveRecords).get() {
                loaded.keys[name] = rows.map(\.version)
            }
            return loaded.keys
        }

        // The second round trip loads the log heads and record rows that the first results name.
        let neededIDs = reads.logsByNode.union(Self.nodeLogsIDs(referencedBy: loaded.keys))
        let referencedHeads = logs.logsByNode(neededIDs.filter { cache[$0] == nil })
        let commitsNeedingRows = reads.commits.keys.filter { reads.commitsWithoutRows[$0] == nil }
            .flatMap { loaded.commits[$0] ?? [] }
        let commitQuery = records.withRows(commitsNeedingRows)
        let recordQuery = records.records(in: Self.recordSpans(reads, loaded))
        cache.merge(try referencedHeads.get()) { $1 }
        for id in neededIDs { loaded.logsByNode[id] = cache[id] }
        loaded.commits.merge(Dictionary(grouping: try commitQuery.get(), by: \.header.log)) { $1 }
        let recordsByLog = try recordQuery.get()
        for log in reads.records.keys {
            // The flag means "is live": only a superseded record has an undo bucket.
            loaded.records[log] = (recordsByLog[log] ?? []).map {
                ($0.version, $0.undoBucket == nil)
            }
        }
        return loaded
    }

    private func queueIndependent(_ reads: ReadSet) -> [Collector] {
        var collectors: [Collector] = []
        func collect<Value>(
            _ result: Deferred<Value>, into path: WritableKeyPath<ReadResults, Value>
        ) {
            collectors.append { $0[keyPath: path] = try result.get() }
        }
        let (responses, forks) = (ResponseTable(session: session), ForkTables(session: session))
        let versions = records.versions(of: Array(reads.keys), cache: liveRecords)
        let losingCommits = forks.losingCommits(withHashes: Array(reads.losingCommits))
        collect(versions.map { $0.mapValues { $0.map(\.version) } }, into: \.keys)
        collect(
            records.emptyLogs(among: Array(reads.emptyLogs), liveOnly: false), into: \.emptyLogs)
        let entries = responses.responses(to: Array(reads.idempotencyEntries))
        collectors.append { loaded in
            let stored: [String: IdempotencyEntry?] = try entries.get()
            loaded.idempotencyEntries = stored.compactMapValues { $0 }
            loaded.unreadableIdempotencyEntries = stored.count - loaded.idempotencyEntries.count
        }
        collect(
            losingCommits.map { $0.mapValues { $0?.presentOffsets ?? [] } }, into: \.losingCommits)
        for node in reads.allLogsOfNodes {
            collect(logs.frontiers(of: node).map { Optional($0) }, into: \.allLogsOfNodes[node])
        }
        for (log, range) in reads.supersededByRange {
            let rows = records.superseded(by: log, range)
            collect(rows.map { $0.map(\.withScope) }, into: \.supersededByRange[log])
        }
        for name in reads.supersededOfNode {
            let rows = records.superseded(of: name)
            collect(rows.map { $0.map(\.withScope) }, into: \.supersededOfNode[name])
        }
        for (bucket, count) in reads.oldestSuperseded.sorted(by: { $0.key.number < $1.key.number })
        {
            let oldest = records.oldest(of: bucket, limit: count)
            collectors.append { $0.oldestSuperseded += try oldest.get() }
        }
        if reads.unsignedRecordsMax > 0 {
            let rows = records.recordsWithLostCommit(limit: reads.unsignedRecordsMax)
            collect(rows.map { $0.map(\.withScope) }, into: \.unsignedRecords)
        }
        for name in reads.metadata {
            collect(MetadataTable(session: session).value(of: name), into: \.metadata[name])
        }
        if reads.oldestIdempotencyEntry {
            collect(responses.oldest(), into: \.oldestIdempotencyEntry)
        }
        return collectors
    }

    /// Queues three reads: commits in ranges, each log's last commit, and the commits around gaps.
    private func queueCommits(_ reads: ReadSet) -> [Collector] {
        let ranges = reads.commits.merging(reads.commitsWithoutRows) { $1 }
        let overlapping = commits.overlapping(Span.all(ranges))
        let last = commits.nearest(to: reads.lastCommits.map { LogSlot($0, .max) }, isBefore: true)
        let headRows = logs.headRows(of: Array(reads.lastCommits))
        let gaps = reads.commitGaps.flatMap { log, sequences in
            sequences.sorted().map { LogSlot(log, $0) }
        }
        let before = commits.nearest(to: gaps, isBefore: true)
        let after = commits.nearest(to: gaps, isBefore: false)
        return [
            { loaded in
                loaded.commits = ranges.mapValues { _ in [] }
                for commit in try overlapping.get() {
                    loaded.commits[commit.header.log]?.append(commit)
                }
            },
            { loaded in
                for (slot, commit) in try last.get() { loaded.lastCommits[slot.log] = commit }
                for row in try headRows.get() {
                    loaded.lastHeaders[row.log] = (row.signed.header, row.signed.signature)
                }
            },
            { loaded in
                let (before, after) = (try before.get(), try after.get())
                for slot in gaps {
                    loaded.commitGaps[slot.log, default: []].append(
                        CommitGap(before: before[slot]?.header, after: after[slot]?.header))
                }
            },
        ]
    }

    private static func nodeLogsIDs(referencedBy keys: [KeyName: [RecordVersion]]) -> [NodeLogsID] {
        keys.flatMap { name, versions in
            versions.flatMap { [$0.dot] + $0.record.context.dots }
                .map { NodeLogsID(scope: name.scope, node: $0.author.node) }
        }
    }

    /// The requested ranges, and those of the loaded commits that overlap them.
    private static func recordSpans(_ reads: ReadSet, _ loaded: ReadResults) -> [Span] {
        reads.records.flatMap { log, ranges in
            let headers =
                (loaded.commits[log] ?? []).map(\.header)
                + [loaded.lastHeaders[log]?.header].compactMap(\.self)
            let overlapping = headers.map(\.range).filter { ranges.contains(where: $0.overlaps) }
            return Set(ranges + overlapping).map { Span(log: log, range: $0) }
        }
    }
}
