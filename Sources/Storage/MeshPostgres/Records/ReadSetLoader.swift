// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules

/// Loads a `ReadSet`, the data that a transaction step has requested, in at most two round trips.
///
/// To support another kind of read, add its query and its destination to `queueIndependent`.
struct FactLoader {
    private typealias Step = (inout Facts) throws -> Void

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

    /// Loads everything but trust, inventories and undo usage, which callers take from caches.
    ///
    /// - Parameter families: Cached log heads, by node and scope. Receives those that were read.
    func load(_ needs: Needs, families: inout [FamilyName: Family]) throws -> Facts {
        var facts = Facts()
        let named = logs.families(needs.families.filter { families[$0] == nil })
        for step in queueIndependent(needs) + queueCommits(needs) { try step(&facts) }
        families.merge(try named.get()) { $1 }

        // The second round trip: what the first results refer to.
        let wanted = needs.families.union(Self.families(namedBy: facts.keys))
        let referenced = logs.families(wanted.filter { families[$0] == nil })
        let rowless = needs.commits.keys.filter { needs.proofs[$0] == nil }
            .flatMap { facts.commits[$0] ?? [] }
        let withRows = records.withRows(rowless)
        let ranges = records.records(in: Self.recordSpans(needs, facts))
        families.merge(try referenced.get()) { $1 }
        for name in wanted { facts.families[name] = families[name] }
        facts.commits.merge(Dictionary(grouping: try withRows.get(), by: \.header.log)) { $1 }
        let found = try ranges.get()
        for log in needs.records.keys {
            facts.records[log] = (found[log] ?? []).map { ($0.held, $0.share == nil) }
        }
        return facts
    }

    private func step<Value>(
        _ result: Deferred<Value>, into path: WritableKeyPath<Facts, Value>
    ) -> Step {
        { $0[keyPath: path] = try result.get() }
    }

    private func queueIndependent(_ needs: Needs) -> [Step] {
        let answers = AnswerTable(session: session)
        let versions = records.versions(of: Array(needs.keys), cache: liveRecords)
        let losers = ForkTables(session: session).losers(named: Array(needs.losers))
        var steps: [Step] = [
            step(versions.map { $0.mapValues { $0.map(\.held) } }, into: \.keys),
            step(records.empty(among: Array(needs.emptyLogs), liveOnly: false), into: \.emptyLogs),
            step(answers.answers(to: Array(needs.idempotency)), into: \.idempotency),
            step(losers.map { $0.mapValues { $0?.presentOffsets ?? [] } }, into: \.losers),
        ]
        for node in needs.logsOf {
            steps.append(step(logs.frontiers(of: node).map { $0 }, into: \.logsOf[node]))
        }
        for (log, range) in needs.undo {
            let rows = records.superseded(by: log, range)
            steps.append(step(rows.map { $0.map(\.kept) }, into: \.undo[log]))
        }
        for name in needs.kept {
            let rows = records.superseded(of: name)
            steps.append(step(rows.map { $0.map(\.kept) }, into: \.kept[name]))
        }
        for (share, count) in needs.oldest.sorted(by: { $0.key.number < $1.key.number }) {
            let places = records.oldest(of: share, limit: count)
            steps.append { $0.oldest += try places.get() }
        }
        if needs.unproven > 0 {
            let rows = records.unproven(limit: needs.unproven)
            steps.append(step(rows.map { $0.map(\.kept) }, into: \.unproven))
        }
        for name in needs.marks {
            steps.append(
                step(MarkTable(session: session).queueValue(of: name), into: \.marks[name]))
        }
        if needs.oldestAnswer { steps.append(step(answers.oldest(), into: \.oldestAnswer)) }
        return steps
    }

    private func queueCommits(_ needs: Needs) -> [Step] {
        let ranges = needs.commits.merging(needs.proofs) { $1 }
        let overlapping = commits.overlapping(Span.all(ranges))
        let last = commits.nearest(to: needs.lastCommits.map { Place($0, .max) }, isBefore: true)
        let ends = logs.ends(of: Array(needs.lastCommits))
        let gaps = needs.gaps.flatMap { log, places in places.sorted().map { Place(log, $0) } }
        let before = commits.nearest(to: gaps, isBefore: true)
        let after = commits.nearest(to: gaps, isBefore: false)
        return [
            { facts in
                facts.commits = ranges.mapValues { _ in [] }
                for commit in try overlapping.get() {
                    facts.commits[commit.header.log]?.append(commit)
                }
            },
            { facts in
                for (place, commit) in try last.get() { facts.lastCommits[place.log] = commit }
                for end in try ends.get() {
                    facts.ends[end.log] = (end.signed.header, end.signed.signature)
                }
            },
            { facts in
                let (before, after) = (try before.get(), try after.get())
                for place in gaps {
                    facts.gaps[place.log, default: []].append(
                        CommitGap(before: before[place]?.header, after: after[place]?.header))
                }
            },
        ]
    }

    private static func families(namedBy keys: [KeyName: [HeldVersion]]) -> [FamilyName] {
        keys.flatMap { name, versions in
            versions.flatMap { [$0.dot] + $0.record.context.dots }
                .map { FamilyName(scope: name.scope, node: $0.author.node) }
        }
    }

    /// The requested ranges, and those of the loaded commits that overlap them.
    private static func recordSpans(_ needs: Needs, _ facts: Facts) -> [Span] {
        needs.records.flatMap { log, ranges in
            let headers =
                (facts.commits[log] ?? []).map(\.header)
                + [facts.ends[log]?.header].compactMap(\.self)
            let reaching = headers.map(\.range).filter { ranges.contains(where: $0.overlaps) }
            return Set(ranges + reaching).map { Span(log: log, range: $0) }
        }
    }
}
