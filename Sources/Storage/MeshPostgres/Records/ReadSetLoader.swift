// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules

/// Loads a `ReadSet`, the data that a transaction step has requested, in at most two round trips.
///
/// Queries are queued first and sent together. Each has a `Collector`, which copies its result into
/// `ReadResults`. `ReadSet` documents the kinds of read; add a new one to `queueIndependent`.
struct ReadSetLoader {
    private typealias Step = (inout ReadResults) throws -> Void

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

    /// Leaves out what the callers have cached: certificates, revocations and quota usage.
    ///
    /// - Parameter logsByNode: The cache of log heads. Receives those that were read.
    func load(_ reads: ReadSet, families: inout [LogFamilyID: LogFamily]) throws -> ReadResults {
        var loaded = ReadResults()
        let named = logs.families(reads.families.filter { families[$0] == nil })
        for step in queueIndependent(reads) + queueCommits(reads) { try step(&loaded) }
        families.merge(try named.get()) { $1 }

        // The second round trip: what the first results refer to.
        let wanted = reads.families.union(Self.families(namedBy: loaded.keys))
        let referenced = logs.families(wanted.filter { families[$0] == nil })
        let commitsWithoutRows = reads.commits.keys.filter { reads.proofs[$0] == nil }
            .flatMap { loaded.commits[$0] ?? [] }
        let withRows = records.withRows(commitsWithoutRows)
        let ranges = records.records(in: Self.recordSpans(reads, loaded))
        families.merge(try referenced.get()) { $1 }
        for name in wanted { loaded.families[name] = families[name] }
        loaded.commits.merge(Dictionary(grouping: try withRows.get(), by: \.header.log)) { $1 }
        let found = try ranges.get()
        for log in reads.records.keys {
            // The flag means "is live": only a superseded record has an undo bucket.
            loaded.records[log] = (found[log] ?? []).map { ($0.held, $0.share == nil) }
        }
        return loaded
    }

    private func step<Value>(
        _ result: Deferred<Value>, into path: WritableKeyPath<ReadResults, Value>
    ) -> Step {
        { $0[keyPath: path] = try result.get() }
    }

    private func queueIndependent(_ reads: ReadSet) -> [Step] {
        let responses = ResponseTable(session: session)
        let versions = records.versions(of: Array(reads.keys), cache: liveRecords)
        let losers = ForkTables(session: session).losers(named: Array(reads.losers))
        var steps: [Step] = [
            step(versions.map { $0.mapValues { $0.map(\.held) } }, into: \.keys),
            step(records.empty(among: Array(reads.emptyLogs), liveOnly: false), into: \.emptyLogs),
            step(responses.responses(to: Array(reads.idempotency)), into: \.idempotency),
            step(losers.map { $0.mapValues { $0?.presentOffsets ?? [] } }, into: \.losers),
        ]
        for node in reads.logsOf {
            steps.append(step(logs.frontiers(of: node).map { $0 }, into: \.logsOf[node]))
        }
        for (log, range) in reads.undo {
            let rows = records.superseded(by: log, range)
            steps.append(step(rows.map { $0.map(\.scoped) }, into: \.undo[log]))
        }
        for name in reads.superseded {
            let rows = records.superseded(of: name)
            steps.append(step(rows.map { $0.map(\.scoped) }, into: \.superseded[name]))
        }
        for (share, count) in reads.oldest.sorted(by: { $0.key.number < $1.key.number }) {
            let oldest = records.oldest(of: share, limit: count)
            steps.append { $0.oldest += try oldest.get() }
        }
        if reads.unproven > 0 {
            let rows = records.unproven(limit: reads.unproven)
            steps.append(step(rows.map { $0.map(\.scoped) }, into: \.unproven))
        }
        for name in reads.metadata {
            steps.append(
                step(MetadataTable(session: session).queueValue(of: name), into: \.metadata[name]))
        }
        if reads.oldestOwnEntry { steps.append(step(responses.oldest(), into: \.oldestOwnEntry)) }
        return steps
    }

    private func queueCommits(_ reads: ReadSet) -> [Step] {
        let ranges = reads.commits.merging(reads.proofs) { $1 }
        let overlapping = commits.overlapping(Span.all(ranges))
        let last = commits.nearest(to: reads.lastCommits.map { LogSlot($0, .max) }, isBefore: true)
        let ends = logs.ends(of: Array(reads.lastCommits))
        let gaps = reads.gaps.flatMap { log, sequences in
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
                for end in try ends.get() {
                    loaded.ends[end.log] = (end.signed.header, end.signed.signature)
                }
            },
            { loaded in
                let (before, after) = (try before.get(), try after.get())
                for slot in gaps {
                    loaded.gaps[slot.log, default: []].append(
                        CommitGap(before: before[slot]?.header, after: after[slot]?.header))
                }
            },
        ]
    }

    private static func families(namedBy keys: [KeyName: [HeldVersion]]) -> [LogFamilyID] {
        keys.flatMap { name, versions in
            versions.flatMap { [$0.dot] + $0.record.context.dots }
                .map { LogFamilyID(scope: name.scope, node: $0.author.node) }
        }
    }

    /// The requested ranges, and those of the loaded commits that overlap them.
    private static func recordSpans(_ reads: ReadSet, _ loaded: ReadResults) -> [Span] {
        reads.records.flatMap { log, ranges in
            let headers =
                (loaded.commits[log] ?? []).map(\.header)
                + [loaded.ends[log]?.header].compactMap(\.self)
            let reaching = headers.map(\.range).filter { ranges.contains(where: $0.overlaps) }
            return Set(ranges + reaching).map { Span(log: log, range: $0) }
        }
    }
}
